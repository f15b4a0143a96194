# SPDX-License-Identifier: Apache-2.0
"""The guide's options and cache size for a node that reads the same shards in every epoch."""

import random
import re

import pytest
from servers.oddstore import OddStore
from support.data import MIB, make_bytes
from support.guides import Guide
from support.zcache import settle


@pytest.mark.nightly
@pytest.mark.parametrize("count, mib", [(128, 1), (64, 4)])
def test_a_node_downloads_only_its_shards_and_only_once(zc, count, mib):
    [(options, shares)] = re.findall(r"the same shards.*\| separately, with `(.*?)` \| ([\d.]+) shares",
                                     Guide("cluster-setup").text)
    data = make_bytes(mib * MIB, 1)
    shards = {f"{number:04}.tar": data[number:] + data[:number] for number in range(count)}
    mine, share = list(shards)[1::4], count * mib * MIB // 4
    with OddStore(shards) as store:
        mount = zc.mount("s3://bucket", "--frozen", "--cache-size", str(int(float(shares) * share)), *options.split(),
                         server=store)
        for epoch in range(3):
            random.Random(epoch).shuffle(mine)
            assert [name for name in mine if mount.read(name) != shards[name]] == []
            settle([mount])
        assert mount.status()["backend"]["bytes"] == share
