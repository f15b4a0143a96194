# SPDX-License-Identifier: Apache-2.0
"""Tests that tools which depend on modes, times or link counts give the same results on S3 as in a local directory."""

import os
import subprocess
import sys

import pytest
from support.layouts import layout_fixture  # noqa: F401
from support.paths import python_of
from support.programs import ENV
from support.sources import Source

SNAKEFILE = """
rule copy:
    input: "in"
    output: "out"
    shell: "cp -p template {output}; echo ran >> runs"
"""
SAFETENSORS = """
import numpy as np
from safetensors.numpy import load_file, save_file
save_file({f"layer{i}": np.full(1 << 20, i, np.float32) for i in range(18)}, "model.safetensors")
print(sorted((name, float(t.mean())) for name, t in load_file("model.safetensors").items()))
"""
# Counts the entries that glibc's fts visits with FTS_PHYSICAL, FTS_NOSTAT and FTS_NOCHDIR.
FTS = """
import ctypes
c = ctypes.CDLL(None)
c.fts_open.restype = c.fts_read.restype = ctypes.c_void_p
tree = ctypes.c_void_p(c.fts_open((ctypes.c_char_p * 2)(b"t", None), 0x1c, None))
print(len(list(iter(lambda: c.fts_read(tree), None))))
"""
# name -> (a script that runs in an empty directory, the end of its output)
TOOLS = {
    "make": ("""
        printf 'out: in\\n\\t@echo built; cp in out\\n' > Makefile; echo 1 > in
        make; make -q; touch -d 2001-01-01 out; make; touch -d tomorrow in; make -q 2> /dev/null || echo outdated
        """, "built\nbuilt\noutdated\n"),
    "snakemake": ("""
        echo "$SNAKEFILE" > Snakefile; echo 1 > template; touch -d 2001-01-01 template; echo 1 > in
        "$SNAKEMAKE" -m snakemake --cores 1 > "$OUTSIDE/log" 2>&1 || cat "$OUTSIDE/log"
        test ! out -ot in; cat out runs
        """, "1\nran\n"),
    "git-lfs": ("""
        git init -q --bare "$OUTSIDE/remote"; git init -q --template= .; git lfs install --local > /dev/null
        git lfs track '*.bin' > /dev/null; seq 1000 > weights.bin; git add .; git commit -qm weights
        git remote add origin "file://$OUTSIDE/remote"; git push -q origin HEAD:refs/heads/x > /dev/null 2>&1
        git status --short; cmp weights.bin "$OUTSIDE"/remote/lfs/objects/*/*/*; echo pushed
        """, "pushed\n"),
    "venv": ("""
        python3 -m venv --copies --without-pip env
        printf '#!%s\\nimport sys; print(sys.prefix[-4:])\\n' "$PWD/env/bin/python" > env/bin/tool
        chmod +x env/bin/tool; . env/bin/activate; tool
        """, "/env\n"),
    "compiler": ("echo 'int main(void) { return 7; }' | cc -x c -o program -; ./program || echo $?", "7\n"),
    "tar": ("""
        mkdir -p "$OUTSIDE/t/u"; echo 1 > "$OUTSIDE/t/u/f"; chmod -R 750 "$OUTSIDE/t"
        find "$OUTSIDE/t" -exec touch -d @1000000000 {} +; tar -C "$OUTSIDE" -c t | tar -x; stat -c '%a %Y' t t/u t/u/f
        """, "750 1000000000\n" * 3),
    "safetensors": ('"$WRITERS" -c "$SAFETENSORS"', "('layer9', 9.0)]\n"),
    "fts": ('mkdir -p t/a/b; touch t/1 t/a/2 t/a/b/3; "$PYTHON" -c "$FTS"', "9\n"),
}
RUN_THEIR_FILES = {"git-lfs", "venv", "compiler"}


@pytest.fixture(scope="module")
def source(base):
    made = Source("versitygw", os.path.join(base, "tools"), None)
    yield made
    made.stop()


def run(script, directory, outside):
    os.makedirs(directory, exist_ok=True)
    os.makedirs(outside)
    env = {**ENV, "HOME": outside, "OUTSIDE": outside, "SNAKEFILE": SNAKEFILE, "SNAKEMAKE": python_of("snakemake"),
           "WRITERS": python_of("writers"), "SAFETENSORS": SAFETENSORS, "PYTHON": sys.executable, "FTS": FTS,
           "LOGNAME": "test"}
    for name in "MAKEFLAGS", "MAKELEVEL":
        env.pop(name, None)
    done = subprocess.run(["bash", "-ec", script], cwd=directory, env=env, stdin=subprocess.DEVNULL, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=600, check=False)
    return done.returncode, done.stdout


@pytest.mark.parametrize("tool", TOOLS)
def test_tool(layout, source, work, tool):
    script, end = TOOLS[tool]
    # The model is larger than the cache. With the short TTL, listings meet the modes and times that the tools set.
    # As the Kubernetes guide says, a volume has fixed modes, and holds programs only with persistent attributes.
    programs = ["--persist-attributes"] if layout.is_volume and tool in RUN_THEIR_FILES else []
    root = layout.mount(source.place(), "--metadata-ttl", "1", *programs, size="56MiB")
    with layout.as_application():
        status, output = run(script, work + "/local", work + "/outside-local")
        assert status == 0 and output.endswith(end), output
        if layout.is_volume and tool == "tar":
            output = output.replace("750", "775", 2).replace("750", "664")
        assert run(script, root.path, work + "/outside-mount") == (status, output)
