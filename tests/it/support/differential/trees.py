# SPDX-License-Identifier: Apache-2.0
"""Directory contents as values. A tree maps each path to a file's bytes, a link's target, or DIRECTORY."""

import fnmatch
import io
import os
import re
import tarfile

DIRECTORY = ()
# The random parts of the temporary names of git, sed, zip, rsync and mkstemp.
RANDOM = re.compile(r"(tmp_obj_|^sed|^zi|/\.\w+\.bin\.|^tmp(?=\w{8}$))\w{6,8}$")
# These files contain random numbers, inode numbers or times.
OPAQUE = "*-journal *-wal *-shm .git/index*"


def matches(text, patterns):
    """Returns whether the text matches one of the space-separated glob patterns."""
    return any(fnmatch.fnmatchcase(text, pattern) for pattern in patterns.split())


def read_tree(root, prefix=""):
    tree = {}
    for entry in os.scandir(root):
        path = prefix + entry.name
        if entry.is_symlink():
            tree[path] = os.readlink(entry)
        elif entry.is_dir():
            tree |= {path: DIRECTORY} | read_tree(entry, path + "/")
        else:
            with open(entry, "rb", buffering=0) as file:
                tree[path] = file.read()
    return tree


def write_tree(root, tree):
    for path, content in sorted(tree.items()):
        if content == DIRECTORY:
            (root / path).mkdir()
        elif isinstance(content, str):
            (root / path).symlink_to(content)
        else:
            (root / path).write_bytes(content)


def tree_of_archive(data):
    tree = {}
    with tarfile.TarFile(fileobj=io.BytesIO(data)) as archive:
        for member in archive.getmembers()[1:]:  # the first is the root
            path = member.name.removeprefix("./")
            tree[path] = DIRECTORY if member.isdir() else member.linkname or archive.extractfile(member).read()
    return tree


def comparable(tree):
    """Removes the details that differ between two runs on ext4."""
    return {RANDOM.sub(r"\1.tmp", path): b"opaque" if matches(path, OPAQUE) else content
            for path, content in tree.items()}
