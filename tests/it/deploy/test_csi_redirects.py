# SPDX-License-Identifier: Apache-2.0
"""The CSI driver's list of endpoints limits the redirects of inline volumes."""

import pytest
from servers.filterproxy import FilterProxy
from servers.foreign import Foreign
from support.kubelet import Node
from support.releases import PREVIOUS, release_binary
from support.upgrade import upgrade

SECRETS = {"AWS_ACCESS_KEY_ID": "tenant", "AWS_SECRET_ACCESS_KEY": "secret"}

def test_only_listed_targets_are_followed_and_a_rollback_keeps_the_volume(zc, stores, new_bucket):
    server, reached = stores.get("versitygw"), []
    bucket = new_bucket(server, dict.fromkeys(("listed", "other", "other-later", "direct"), b"data"))
    with FilterProxy(server) as store, FilterProxy(server) as listed, FilterProxy(server) as other, \
            Node(zc, f"{store.url},{listed.url}") as node:
        def redirect(request):
            if request.operation != "GetObject" or request.key == "direct":
                return None
            target = listed if request.key == "listed" else other
            return Foreign(307, "", (("Location", target.url + request.path), ("x-amz-request-id", "1")))

        store.filter, other.filter = redirect, reached.append
        attributes = {"source": f"s3://{bucket}", "endpoint-url": store.url}
        inline = node.publish(node.volume(attributes, SECRETS))
        assert inline.read("listed") == b"data"
        with pytest.raises(PermissionError):
            inline.read("other")
        upgrade(node.daemon)
        with pytest.raises(PermissionError):
            inline.read("other-later")
        assert not reached
        assert node.publish(node.volume(attributes, SECRETS, claim="data")).read("other") == b"data"
        zc.ok("upgrade", "--program", release_binary(PREVIOUS), node.daemon)
        node.daemon.pid = node.daemon.status()["pid"]
        assert inline.read("direct") == b"data"
        with pytest.raises(PermissionError):
            inline.read("other-later")
