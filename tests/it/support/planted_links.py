# SPDX-License-Identifier: Apache-2.0
"""Helpers for tests of symbolic links that lead out of a mount."""

import errno
import os
from pathlib import Path

import pytest

LOCAL = b"a local file"
REFUSED = "EACCES"


@pytest.fixture(name="local")
def local_file(work: str) -> str:
    """Provides the path of a file beside the test's mount points, which is named "local"."""
    path = Path(work, "local").resolve()
    path.write_bytes(LOCAL)
    return str(path)


def follow(*path: str | os.PathLike[str]) -> bytes | str:
    """Returns the contents of a file, or the name of the error."""
    try:
        return Path(*path).read_bytes()
    except OSError as e:
        return errno.errorcode[e.errno or 0]
