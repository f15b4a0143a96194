# SPDX-License-Identifier: Apache-2.0
"""Tests of output redirection (`command > f`) in its usual forms. The store's file must change exactly once, when the
command has finished."""

import subprocess

import pytest
from support.race_checks import Observer, folder_of

SLOWLY = "echo one; sleep 0.4; echo two"
OUTPUTS = {
    "subshell": f"({SLOWLY}) > f",
    "braces": f"{{ {SLOWLY}; }} > f",
    "another shell": f"sh -c '{SLOWLY}' > f",
    "python": "python3 -c 'import time; print(\"one\", flush=True); time.sleep(0.4); print(\"two\")' > f",
    "exec": "exec 3> f; echo one >&3; sleep 0.4; echo two >&3; exec 3>&-",
    "children": "sh -c '(echo one); sleep 0.4; sh -c \"echo two\"; true' > f",
    "a child in the background": "(echo one; (sleep 0.4; echo two) & wait) > f",
    "a pipe": f"({SLOWLY}) | cat > f",
    "added": f"({SLOWLY}) >> f",
    "nothing": ": > f",
    "touch": "touch f",
}
ENDS = {"added": "former\none\ntwo\n", "nothing": "", "touch": "former\n"}


@pytest.fixture
def source(own_source):
    return own_source("versitygw")


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_redirected_output_reaches_the_store_once_and_complete(source, zc, options):
    """The store holds the previous file until the command exits, and the complete output afterwards."""
    place = source.place()
    top = folder_of(source, place)
    for name in OUTPUTS:
        place.put(f"old/{name}/f", b"former\n")
        place.put(f"new/{name}/other", b"")
    mount = place.mount(zc, "--writable", *options)
    with Observer(top) as observer:
        runs = {path: subprocess.Popen(["bash", "-c", command], cwd=mount.join(path))
                for name, command in OUTPUTS.items() for path in (f"old/{name}", f"new/{name}")}
        for path, run in runs.items():
            assert run.wait(60) == 0, path
        if not options:
            assert {path for path in runs if not (top / path / "f").exists()} == set()
    assert mount.umount().returncode == 0
    observer.look()
    want = {}
    for name in OUTPUTS:
        end = ENDS.get(name, "one\ntwo\n")
        want[f"old/{name}/f"] = ["former\n", end] if end != "former\n" else [end]
        want[f"new/{name}/f"] = [end.removeprefix("former\n")]
    assert {path: texts for path, texts in observer.seen.items() if path.endswith("/f")} == want
