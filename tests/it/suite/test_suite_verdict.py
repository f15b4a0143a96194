# SPDX-License-Identifier: Apache-2.0
"""The verdict of scripts/test: a fault that shows only once fails the run, and so does a step that did not run."""

import os
import re
import signal
from pathlib import Path

import pytest
from support.tiny_project import TinyProject
from support.zcache import Failed, Zcache, alive, wait_for

# Like a race, each failing test misbehaves in its first run only.
TESTS = """
import os
pytestmark = [pytestmark, pytest.mark.sanitized]

@pytest.fixture
def first(request):
    marker = request.node.name + ".ran"
    is_first = not os.path.exists(marker)
    open(marker, "w").close()
    return is_first

@pytest.fixture
def report_in_teardown(first):
    yield
    assert not first, "a sanitizer reported"

def test_passes():
    pass

def test_skipped():
    pytest.skip("no device. Add one")

class TestBytes:
    @pytest.mark.parametrize("name", ["it's $a.B"])
    def test_wrong(self, first, name):
        assert not first

def test_report(report_in_teardown):
    pass
"""
FLAKY_UNIT_TEST = """
#include <stdlib.h>
#include <sys/stat.h>
int main(void)
{
    char *volatile freed = malloc(1);
    free(freed);
    return mkdir("unit.ran", 0700) == 0 ? *freed : 0;
}
"""


@pytest.fixture
def tree(work):
    project = TinyProject(work, TESTS)
    project.configure_with('"${@:2}"')
    return project


def test_every_failure_stands_and_can_be_repeated(tree):
    (tree / "flaky.c").write_text(FLAKY_UNIT_TEST)
    (tree / "meson.build").write_text("project('flaky', 'c')\ntest('unit-flaky', executable('flaky', 'flaky.c'))\n")
    status, lines = tree.run("scripts/test asan")
    assert (status, lines[-1]) == (1, "2 passed, 4 failed")  # the build and test_passes
    commands = [lines[i + 1] for i, line in enumerate(lines) if line.startswith("failed in ")]
    assert len(commands) == 4
    for command in commands:
        status, lines = tree.run(command)
        assert status == 0 and re.search(r"= 1 (passed|skipped) in|Ok: +1 ", " ".join(lines))


def test_the_default_tier_explains_skipped_tests(tree):
    status, lines = tree.run("PYTEST_ADDOPTS='-k \"passes or skipped\"' scripts/test")
    assert (status, lines[-2:]) == (0, ["skipped 1: no device. Add one", "3 passed, 0 failed, 1 skipped"])


def test_full_resumes_with_the_parts_that_have_not_passed_on_this_tree(tree, work):
    tree.env["XDG_CACHE_HOME"] = work
    script = tree / "scripts/test"
    script.write_text(re.sub(r"full_parts=\(.*?\)", "full_parts=(full-distros full-image)", script.read_text(),
                             flags=re.S))
    for name, body in {"scripts/build": "", "tests/distros": "echo distros >>../ran",
                       "tests/image": "echo image >>../ran; test -e ../repaired"}.items():
        tree.write_script(name, body)
    status, lines = tree.run("git init --quiet && scripts/test full")
    assert (status, lines[-1]) == (1, "3 passed, 1 failed")  # each part also counts its build
    assert "left of full on this tree: full-image" in lines
    assert tree.run("touch ../repaired && scripts/test full && scripts/test full")[0] == 0
    assert Path(work, "ran").read_text().split() == ["distros", "image", "image"]
    assert tree.run("touch new.c && scripts/test left") == (0, ["full-distros", "full-image"])
    assert tree.run("KILLS=1 scripts/test full")[0] == 0
    assert tree.run("scripts/test left") == (0, ["full-distros", "full-image"])


def test_the_nightly_tier_has_a_resumable_part_for_each_area(tree, work):
    tree.env["XDG_CACHE_HOME"] = work
    (tree / "tests/it/other").mkdir()
    (tree / "tests/it/other/test_other.py").write_text("def test_passes():\n    pass\n")
    assert tree.run("git init --quiet && scripts/test list nightly")[1][-2:] == ["nightly-area", "nightly-other"]
    status, lines = tree.run("scripts/test nightly-other")
    assert (status, lines[-1]) == (0, "3 passed, 0 failed")  # two builds, and no test of the first area
    assert tree.run("scripts/test nightly-area")[0] == 1
    left = tree.run("scripts/test left nightly")[1]
    assert "nightly-area" in left and "nightly-other" not in left


def test_each_nightly_run_has_a_new_seed_that_its_summary_repeats(tree, work):
    tree.env["XDG_CACHE_HOME"] = work
    tree.write("tests/it/area/test_tiny.py", "import random\nfrom support.seeds import seed_or\n"
               "def test_it():\n    raise ValueError(seed_or(1), random.random())\n")

    def drawn(command):
        lines = tree.run(command)[1]
        return re.search(r"ValueError: (.*)", "\n".join(lines))[1], lines[-2]

    first, command = drawn("git init --quiet && scripts/test nightly-area")
    assert drawn(command)[0] == first != drawn("scripts/test nightly-area")[0]
    assert drawn("scripts/test it")[0] == drawn("scripts/test it")[0]


BREAKAGES = {
    "failed build": ("scripts/build", "#!/bin/sh\nexit 1"),
    "no unit test": ("meson.build", "project('tiny')"),
    "no integration test": ("tests/it/area/test_tiny.py", ""),
    "import error": ("tests/it/area/test_broken.py", "import nowhere  # pytest.mark.in_default"),
    "killed runner": ("tests/it/conftest.py", "import os; os.kill(os.getpid(), 9)"),
}


@pytest.mark.parametrize("name, text", BREAKAGES.values(), ids=BREAKAGES)
def test_tests_that_do_not_run_fail_the_suite(tree, name, text):
    (tree / name).write_text(text)
    status, lines = tree.run("PYTEST_ADDOPTS='-k passes' scripts/test")
    assert status == 1 and lines[-1].endswith(" passed, 1 failed")


def test_a_crashed_worker_ends_and_fails_the_suite(tree):
    tree.write("tests/it/area/test_tiny.py", "import os, pytest\npytestmark = pytest.mark.in_default\n" + "".join(
        f"class Test{i}:\n    def test_it(self):\n        {'os._exit(1)' if i == 5 else 'pass'}\n" for i in range(10)))
    status, lines = tree.run("scripts/test")
    assert status == 1 and lines[-1].endswith(" passed, 1 failed") and lines[-2].endswith("::Test5::test_it")


@pytest.mark.parametrize("foreground", [False, True])
def test_a_crashed_daemon_fails_its_test(zc, work, foreground):
    """Also when the test has finished with the mount, and so would not notice."""
    source = os.path.join(work, "source")
    os.mkdir(source)
    harness = Zcache(zc.binary, os.path.join(work, "inner"))
    mount = harness.mount("file://" + source, foreground=foreground, prefix=["prlimit", "--core=0"])
    os.kill(mount.pid, signal.SIGABRT)
    wait_for(lambda: not alive(mount.pid))
    with pytest.raises(Failed, match="has crashed"):
        harness.finish()
