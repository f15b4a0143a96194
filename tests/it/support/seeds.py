# SPDX-License-Identifier: Apache-2.0
"""The seeds of randomized tests. They are fixed unless ZCACHE_MODEL_SEED is set, as in the nightly tier."""

import os

GIVEN = os.environ.get("ZCACHE_MODEL_SEED")


def seed_or(default):
    return int(GIVEN or default)


def seeds_or(default):
    """Returns as many seeds as the range `default` has. A given seed comes first, so that its failure repeats soon."""
    first = seed_or(default.start)
    return range(first, first + len(default))
