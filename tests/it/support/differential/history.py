# SPDX-License-Identifier: Apache-2.0
"""The two checks of a sequence of jobs, which need only the history of the store and its downloads.

1. A job sees the store as it was at the job's start. Only in an outage may it get an error, or miss the changes of
   another machine.
2. The mounts of a node together download each version of a file once, as long as the cache has space."""

import collections
import os
from typing import NamedTuple

FAILED = object()


class Fault(NamedTuple):
    kind: str  # "stale", "own_change_missing", "error", "leak" or "downloaded_again"
    key: str


def observe(directory, prefix):
    """Reads a tree -> {key: bytes}. A file or directory that fails has the value FAILED, unless it does not exist."""
    seen = {}
    try:
        if not os.path.isdir(directory):
            with open(directory, "rb") as file:
                return {prefix: file.read()}
        for name in os.listdir(directory):
            seen |= observe(f"{directory}/{name}", f"{prefix}/{name}")
    except FileNotFoundError:
        pass
    except OSError:
        seen[prefix] = FAILED
    return seen


def is_below(key, prefix):
    return f"{key}/".startswith(f"{prefix}/")


class History:
    def __init__(self):
        self.versions = collections.defaultdict(lambda: [(None, None)])  # key -> [(bytes or None, node or None)]
        self.downloads = collections.Counter()  # (node, key, (ETag, source))

    def record(self, objects, node=None):
        """Notes the store's current objects, whose changes a node or another client has made."""
        for key in {*objects, *self.versions}:
            if self.versions[key][-1][0] != objects.get(key):
                self.versions[key].append((objects.get(key), node))

    def view_faults(self, seen, prefix, node, in_outage):
        failed = [key for key, value in seen.items() if value is FAILED]
        faults = [] if in_outage else [Fault("error", key) for key in failed]
        for key in sorted({*seen, *self.versions}):
            if not is_below(key, prefix) or any(is_below(key, top) for top in failed):
                continue
            versions = self.versions[key]
            last_own = max((i for i, (_, author) in enumerate(versions) if author == node), default=0)
            if seen.get(key) not in [value for value, _ in versions[last_own if in_outage else -1:]]:
                faults.append(Fault("own_change_missing" if in_outage else "stale", key))
        return faults

    def download_faults(self):
        """Reports each repeated download once."""
        repeated = [download for download, count in self.downloads.items() if count > 1]
        for download in repeated:
            self.downloads[download] = 1
        return sorted({Fault("downloaded_again", key) for _, key, _ in repeated})

    def allow_downloads(self, nodes):
        """Lets these nodes download everything once more."""
        for download in [download for download in self.downloads if download[0] in nodes]:
            del self.downloads[download]
