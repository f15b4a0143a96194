# SPDX-License-Identifier: Apache-2.0
"""Tests that applications behave in a mount as on a local disk, in particular when open or locked files and directories
are renamed, replaced or removed. Each case runs in both places. Its results and the files that it leaves must be equal,
and the store must hold these files after unmounting."""

import concurrent.futures
import itertools
import os
import pathlib
import subprocess

import pytest
from support.layouts import layout_fixture  # noqa: F401
from support.moved_files import ACTIONS, MOVES, File
from support.programs import ENV, FUNCTIONS, GIVEN, LATER, SCRIPTS
from support.sources import Source
from support.tiers import on

# The configurations in SOURCES are fast enough for the nightly tier. Those in MORE take minutes.
SOURCES = [("versitygw", ""), ("versitygw", "--write-back")]
MORE = list(itertools.product(("file", "minio", "webhdfs"), ("", "--write-back")))


@pytest.fixture(scope="module", ids="".join, params=[
    *SOURCES, *(on(more[0], pytest.mark.full, value=more) for more in MORE)])
def source(request, base):
    """Provides each source in turn. Its attribute `options` holds the mount options to use."""
    kind, option = request.param
    made = Source(kind, os.path.join(base, f"disk-{kind}{option}"),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    made.options = [option] if option else []
    yield made
    made.stop()


def script(text):
    def run(top):
        done = subprocess.run(["bash", "-c", text], cwd=top, env=ENV, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=600, check=False)
        return (done.stdout + done.stderr).replace(str(top), "TOP"), done.returncode
    return run


def tree(top):
    """Returns {relative path: the file's contents, or None for a directory} for everything below `top`."""
    return {str(p.relative_to(top)): None if p.is_dir() else p.read_bytes() for p in sorted(top.rglob("*"))}


def run_both(mount, local, cases):
    """Runs each case both in the mount and in the local directory. `cases` is {name: function that takes a directory}.
    Returns a description of the differences, which is empty if there are none."""
    def run(where, name):
        top = pathlib.Path(where, name)
        top.mkdir(parents=True, exist_ok=True)
        try:
            return cases[name](top), tree(top)
        except Exception as e:  # compared like any other result  pylint: disable=broad-except
            return repr(e).replace(str(top), "TOP"), None

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        ours = [pool.submit(run, mount, name) for name in cases]
        disk = [pool.submit(run, local, name) for name in cases]
    # If a command is not installed, its case fails identically in both places and would pass unnoticed.
    missing = [name for name, d in zip(cases, disk, strict=True) if "command not found" in str(d.result())]
    assert not missing, f"scripts/setup --tests installs the programs of {missing}"
    return "".join(f"\n{name}\n    on a disk     {str(d.result())[:900]}\n    in the mount  {str(o.result())[:900]}"
                   for name, d, o in zip(cases, disk, ours, strict=True) if d.result() != o.result())


def check(layout, source, work, cases, given=None, options=()):
    """Checks that the cases give equal results in a mount and on a local disk, and that the store ends up with the same
    files. `given` is {path: contents} of files to upload beforehand. Returns the test's Place in the source."""
    place, local = source.place(), os.path.join(work, "local")
    for path, data in (given or {}).items():
        place.put(path, data)
    mount = layout.mount(place, *source.options, *options)
    with layout.as_application():
        for path, data in (given or {}).items():
            os.makedirs(os.path.dirname(os.path.join(local, path)))
            pathlib.Path(local, path).write_bytes(data)
        wrong = run_both(mount, local, cases)
    if wrong:
        pytest.fail(wrong, pytrace=False)
    assert mount.umount().returncode == 0
    os.mkdir(work + "/copy")
    place.copy(work + "/copy")
    files = [{name: data for name, data in tree(pathlib.Path(top)).items() if data is not None}
             for top in (work + "/copy", local)]
    assert files[0] == files[1]
    return place


def test_files_that_move(layout, source, work):
    check(layout, source, work, {
        f"{action.__name__}, {move}": lambda top, action=action, move=move: action(File(top, move))
        for action, move in itertools.product(ACTIONS, MOVES)})


def test_programs(layout, source, work):
    check(layout, source, work,
          {**{name: script(text) for name, text in SCRIPTS.items()}, **{f.__name__: f for f in FUNCTIONS}})


def test_later(zc, layout, source, work):
    """Directories and modification times persist when cached metadata expires, and the next mount shows the same
    tree."""
    place = check(layout, source, work, {f.__name__: f for f in LATER}, GIVEN, ["--metadata-ttl", "1"])
    assert tree(pathlib.Path(place.mount(zc))) == tree(pathlib.Path(work, "local"))
