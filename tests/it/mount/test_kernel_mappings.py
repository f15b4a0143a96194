# SPDX-License-Identifier: Apache-2.0
"""NumPy's writable mappings on Debian's Linux 5.10 and 6.1, which refuse shared mappings of files with direct I/O."""

import os
import pathlib
import sys
import sysconfig
import tempfile

import numpy
import pytest
from servers.vm import Guest

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

JOB = """
import numpy
for name in "new", "old":
    mapped = numpy.memmap("mount/" + name, "i4", "w+", shape=100000)
    mapped[:] = range(100000)
    mapped.flush()
    print((numpy.fromfile("store/" + name, "i4") == mapped).sum())
"""


@pytest.mark.parametrize("kernel", ["5.10", "6.1"])
def test_numpy_maps_a_file_that_it_creates_or_truncates(zc, base, kernel):
    trees = [sysconfig.get_path("stdlib"), os.path.dirname(numpy.__file__)]
    modules = [str(path) for tree in trees for path in pathlib.Path(tree).rglob("*.so")]
    python = os.path.realpath(sys.executable)
    # As programs, the extension modules bring their libraries with them.
    with Guest(tempfile.mkdtemp(prefix="guest-", dir=base), kernel, [zc.binary, python, *modules], trees) as guest:
        assert guest.run("uname -r").startswith(kernel + ".")
        assert guest.run(f"""
            mkdir store mount
            echo old >store/old
            zcache mount --writable --cache-dir "$PWD/cache" --log-directory "$PWD" "file://$PWD/store" mount &>output
            PYTHONHOME={sys.base_prefix} PYTHONPATH={os.path.dirname(trees[1])} {os.path.basename(python)} -c '{JOB}'
            zcache umount --timeout 200s mount &>output""").split() == ["100000"] * 2
