# SPDX-License-Identifier: Apache-2.0
"""Proxies through which training frameworks inspect and configure a wrapped sampler.

A framework divides an epoch among the ranks according to the sampler's type. Lightning splits the output of anything
but a DistributedSampler or RandomSampler, and assumes that it is the same on all ranks. Accelerate gives the ranks one
order by replacing a RandomSampler, or by assigning its `generator`. Both reach the sampler of a batch sampler as
`sampler`. A wrapper that hides any of this makes the ranks skip samples silently."""

from __future__ import annotations

import functools
import sys
from collections.abc import Iterator
from typing import Any


def is_torch(sampler: Any, name: str) -> bool:
    """Returns whether the sampler is an instance of this class of torch.utils.data, without importing PyTorch."""
    module = sys.modules.get("torch.utils.data")
    return module is not None and isinstance(sampler, getattr(module, name))


def world_size() -> int:
    """Returns the number of ranks in the default process group, or 1 if there is none."""
    module = sys.modules.get("torch.distributed")
    return module.get_world_size() if module and module.is_available() and module.is_initialized() else 1


@functools.lru_cache(maxsize=None)
def _subclass_of_both(outer: type, inner: type) -> type:
    """Returns a class that passes for both in isinstance(), or else `inner`, on which frameworks depend."""
    try:
        return type(outer.__name__, (outer, inner), {})
    except TypeError:
        return inner


class Proxy:
    """An object whose missing attributes are read from, and assigned to, the first of its targets that has them."""

    _targets: tuple[Any, ...] = ()

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """The type that isinstance() accepts besides the real one. Frameworks replace a RandomSampler, and the wrapper
        with it, so that type is shown only if there are ranks to agree on an order."""
        for target in self._targets:
            if is_torch(target, "DistributedSampler") or (is_torch(target, "RandomSampler") and world_size() > 1):
                outer = self._targets[0]
                return target.__class__ if target is outer else _subclass_of_both(outer.__class__, target.__class__)
        return self._plain_class()

    def _plain_class(self) -> type:
        return type(self)

    def _target_with(self, name: str) -> Any:
        # Protocols such as copying, and Lightning's saved constructor arguments, must not bypass the proxy.
        if name.startswith("__"):
            return None
        return next((target for target in self._targets if hasattr(target, name)), None)

    def __getattr__(self, name: str) -> Any:
        if (target := self._target_with(name)) is None:
            raise AttributeError(f"neither {type(self).__name__} nor its sampler has the attribute '{name}'")
        return getattr(target, name)

    def _owns(self, name: str) -> bool:
        """Returns whether an assignment stays with the proxy, even if a target has that attribute."""
        return name in vars(self) or hasattr(type(self), name)

    def __setattr__(self, name: str, value: Any) -> None:
        if not self._owns(name) and (target := self._target_with(name)) is not None:
            setattr(target, name, value)
        else:
            object.__setattr__(self, name, value)

    def __reduce__(self) -> tuple[Any, ...]:
        """The default would pickle the type that __class__ shows."""
        return object.__new__, (type(self),), self.__getstate__()

    def __getstate__(self) -> dict[str, Any]:
        return vars(self)

    def __len__(self) -> int:
        return len(self._targets[0])


class BatchSamplerProxy(Proxy):
    """The `sampler` of a wrapper around a batch sampler. Applications expect the batch sampler there, and
    frameworks the sampler inside it, so it stands for both."""

    def __init__(self, batch_sampler: Any) -> None:
        self._targets = (batch_sampler, batch_sampler.sampler)

    def _plain_class(self) -> type:
        return type(self._targets[0])

    def __iter__(self) -> Iterator[Any]:
        return iter(self._targets[0])

    def __eq__(self, other: object) -> bool:
        return bool(other == self._targets[0])

    def __hash__(self) -> int:
        return hash(self._targets[0])
