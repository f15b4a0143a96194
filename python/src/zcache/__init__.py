# SPDX-License-Identifier: Apache-2.0
"""Samplers for training from zcache: follow() announces the order in which files will be read, so that zcache can
prefetch them, and LocalitySampler gives most samples to the node that caches them."""

from typing import TYPE_CHECKING, Any

from .follow import Follow, follow

if TYPE_CHECKING:
    from .locality import LocalitySampler as LocalitySampler

__all__ = ["Follow", "follow"]  # without LocalitySampler, so that `import *` needs no PyTorch


def __getattr__(name: str) -> Any:
    """Imports PyTorch only when LocalitySampler is used."""
    if name == "LocalitySampler":
        from .locality import LocalitySampler
        return LocalitySampler
    raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
