# SPDX-License-Identifier: Apache-2.0
"""Tools for training with zcache.

follow() announces the order in which files will be read, so that zcache can prefetch them, and LocalitySampler gives
most samples to the node that caches them. background_saver() uploads checkpoints while training continues, and
newest_checkpoint() finds the one to resume from. in_lockstep() lets ranks train on shards of different sizes."""

from typing import TYPE_CHECKING, Any

from ._lockstep import in_lockstep
from ._saver import background_saver, newest_checkpoint
from .follow import Follow, follow

if TYPE_CHECKING:
    from .locality import LocalitySampler as LocalitySampler

# Without LocalitySampler, so that `import *` needs no PyTorch.
__all__ = ["Follow", "background_saver", "follow", "in_lockstep", "newest_checkpoint"]


def __getattr__(name: str) -> Any:
    """Imports PyTorch only when LocalitySampler is used."""
    if name == "LocalitySampler":
        from .locality import LocalitySampler
        return LocalitySampler
    raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
