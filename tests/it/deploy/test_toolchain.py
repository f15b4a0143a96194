# SPDX-License-Identifier: Apache-2.0
"""Tests of the compiler that a build requires, and of the executables' independence from it.

tests/minimal-system follows the advice for an old compiler, because its Debian has one."""

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from support.paths import ROOT

COMPILER_LIBRARY = re.compile(r"lib(gcc_s|atomic|stdc\+\+|gomp|ssp|[a-z]+san|clang_rt\..*)\.so")


def run(*command, **settings):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **settings)


def executables(build):
    for directory, subdirectories, names in os.walk(build):
        subdirectories[:] = [name for name in subdirectories if not name.startswith("meson-") and name[-2:] != ".p"]
        for path in (Path(directory, name) for name in names):
            if os.access(path, os.X_OK):
                with open(path, "rb") as file:
                    if file.read(4) == b"\x7fELF":
                        yield path


@pytest.mark.parametrize("variable", [pytest.param("ZCACHE", marks=pytest.mark.in_default),
                                      pytest.param("ZCACHE_SANITIZED", marks=pytest.mark.in_gate)])
def test_no_executable_needs_a_library_of_the_compiler(zc, variable):
    """A compiler from conda-forge has them in its own directory, which no package or image contains."""
    build = Path(os.environ.get(variable) or zc.binary).parent
    files = list(executables(build))
    assert build / "zcache" in files
    for path in files:
        dynamic = run("readelf", "--dynamic", path).stdout
        assert "libc.so" in dynamic or path.suffix == ".so", dynamic
        assert not COMPILER_LIBRARY.search(dynamic), path
        for directories in re.findall(r"Library r(?:un)?path: \[(.*)\]", dynamic):
            assert not [each for each in directories.split(":") if Path(each, "libgcc_s.so.1").exists()], path


@pytest.mark.in_default
@pytest.mark.needs("root")
def test_a_daemon_runs_and_ends_without_libgcc(zc, work):
    """glibc loads that library to cancel a thread, and aborts if it is missing, as in a minimal image."""
    source, point, cache = Path(work, "source"), *zc.place()
    source.mkdir()
    (source / "file").write_text("content")
    libraries = re.findall(r"libgcc_s\.so\.1 .*=> (\S+)", run("/sbin/ldconfig", "-p").stdout)
    assert libraries
    hide = "".join(f"mount --bind /dev/null {shlex.quote(library)}; " for library in libraries)
    job = ('"$0" mount --foreground --cache-dir "$3" --cache-size 64M "file://$1" "$2" & '
           'until cat "$2/file"; do kill -0 $!; sleep 0.1; done; "$0" umount "$2"; wait $!')
    result = run("unshare", "--mount", "sh", "-ec", hide + job, zc.binary, source, point, cache, env=zc.env)
    assert result.returncode == 0 and "content" in result.stdout, result.stdout


@pytest.fixture(name="old_compiler")
def old_compiler_fixture(work):
    """An environment without conda, whose cc claims to be GCC 12."""
    compiler = Path(work, "bin/cc")
    compiler.parent.mkdir()
    compiler.write_text(f'#!/bin/sh\nexec {shlex.quote(shutil.which("cc"))} -w -D__GNUC__=12 -U__clang_major__ "$@"\n')
    compiler.chmod(0o755)
    return {"PATH": f"{compiler.parent}:/usr/bin:/bin", "HOME": work}


@pytest.mark.in_default
@pytest.mark.parametrize("settings, remedy", [({}, "micromamba or conda in PATH"), ({"CC": "cc"}, "unset CC")],
                         ids=["no-conda", "named"])
def test_the_setup_refuses_an_old_compiler_in_one_message(old_compiler, settings, remedy):
    result = run(ROOT + "/scripts/setup", env=old_compiler | settings)
    [message] = result.stdout.splitlines()
    assert result.returncode == 1 and "needs GCC 16" in message and remedy in message


@pytest.mark.in_default
def test_meson_refuses_an_old_compiler(work, old_compiler):
    result = run(shutil.which("meson"), "setup", work + "/build", ROOT, env=old_compiler)
    assert result.returncode and re.search("needs GCC 16.*scripts/setup --toolchain", result.stdout), result.stdout
