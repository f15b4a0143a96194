# SPDX-License-Identifier: Apache-2.0
"""Sequences of small jobs on the same nodes, and the events between them. A seed determines a whole sequence."""

import random
from typing import NamedTuple

# name -> (path in the mount, prefix in the bucket, option) of each source. The data set is in `set`, and the jobs'
# results are in `runs/job`.
SOURCE_SETS = {
    "training": [("/data", "set", "--frozen"), ("/out", "runs/job", "--writable")],
    "all_runs": [("/data", "set", "--frozen"), ("/runs", "runs", "--writable")],
    "evaluation": [("/images", "set", None), ("/out", "runs/job", None)],
    "data_only": [("", "set", None)],
}
# event -> its probability before a job
EVENTS = {
    "remount": 0.3,  # an unmount with a kept cache
    "other_point": 0.2,
    "other_sources": 0.2,
    "added_again": 0.25,  # each source is removed and added again
    "kill": 0.15,
    "other_client": 0.4,  # it changes the data set and the results
    "full_cache": 0.1,
    "outage": 0.4,  # from the job's first request until it has read its input
}
# The same for what other mounts do in the node's cache directory. They have their own random numbers.
SIBLING_EVENTS = {
    "overlap": 0.4,  # a job with any sources reads at the same time
    "sibling_killed": 0.2,  # such a job is killed at its first download
    "other_credentials": 0.2,  # a job whose keys may only list tries to read
    "full_disk": 0.1,  # a job fills the disk with other data, and keeps its cache
}
NEW_MOUNT = {"remount", "other_point", "other_sources", "kill"}
SAVES = ["checkpoint", "overwrite", "delete", "rotate"]
MOUNT_POINTS = 3


class Job(NamedTuple):
    """Each job reads all that its sources show. `action` is "read", "warm" or one of SAVES."""

    node: int
    events: frozenset
    point: int
    sources: str
    action: str
    sibling_sources: str = "data_only"

    def __str__(self):
        events = ", ".join(sorted(self.events)) or "no event"
        return f"node {self.node}, after {events}: {self.action} on {self.sources} at point {self.point}"


class Sequence(NamedTuple):
    """If a job has the event "upgrade", its node runs the earlier release until then."""

    seed: int
    nodes: int
    jobs: list


def is_writable(sources):
    return any(option == "--writable" for _, _, option in SOURCE_SETS[sources])


def draw_job(rng, node, previous):
    """`previous` is the node's last job, or None."""
    events = {event for event, probability in EVENTS.items() if rng.random() < probability}
    point, sources = (previous.point, previous.sources) if previous else (0, "training")
    if not previous:
        events &= {"other_sources", "other_client", "outage"}
    if "other_point" in events:
        point = (point + rng.randrange(1, MOUNT_POINTS)) % MOUNT_POINTS
    if "other_sources" in events:
        sources = rng.choice([name for name in SOURCE_SETS if name != sources])
    if sources == "data_only":  # a mount with a source at its root cannot add any
        events -= {"added_again", "full_cache"}
    saves = is_writable(sources) and rng.random() < 0.6
    return Job(node, frozenset(events), point, sources, rng.choice(SAVES if saves else ["read", "warm"]))


def draw(seed):
    rng, sibling_rng = random.Random(seed), random.Random(f"siblings {seed}")
    nodes, upgrades = rng.choice([1, 1, 1, 2]), rng.random() < 0.25
    jobs = []
    for _ in range(rng.choice([3, 4])):
        node = rng.randrange(nodes) if jobs else 0
        earlier = [job for job in jobs if job.node == node]
        job = draw_job(rng, node, earlier[-1] if earlier else None)
        # The earlier release runs only the node's first job.
        if upgrades and node == 0 and len(earlier) == 1:
            job = job._replace(events=job.events | {"upgrade"})
        if earlier or not (upgrades and node == 0):
            events = {event for event, probability in SIBLING_EVENTS.items() if sibling_rng.random() < probability}
            job = job._replace(events=job.events | events, sibling_sources=sibling_rng.choice(list(SOURCE_SETS)))
        jobs.append(job)
    return Sequence(seed, nodes, jobs)
