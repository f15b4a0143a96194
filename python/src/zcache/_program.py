# SPDX-License-Identifier: Apache-2.0
"""The zcache program, and the paths that this package passes to it."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterable
from typing import Union

Path = Union[str, bytes, "os.PathLike[str]", "os.PathLike[bytes]"]
Paths = Union[Path, Iterable[Path]]


def find_program(command: str) -> str | None:
    """Returns the executable's path. The wheel puts it beside the interpreter, which is not in PATH unless its
    environment is active."""
    return shutil.which(command) or shutil.which(command, path=os.path.dirname(sys.executable))


def each_path(paths: Paths) -> Iterable[Path]:
    """Returns the one or several paths of a sample."""
    return [paths] if isinstance(paths, (str, bytes, os.PathLike)) else paths
