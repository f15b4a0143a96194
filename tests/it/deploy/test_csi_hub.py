# SPDX-License-Identifier: Apache-2.0
"""Kubernetes volumes whose source is on the Hugging Face Hub."""

import pytest
from support.kubelet import Node

PUBLIC, GATED = {"source": "hf://org/public"}, {"source": "hf://org/gated"}
ANONYMOUS = {"no-sign-request": "true"}


@pytest.mark.sanitized
def test_a_volume_uses_its_own_token_and_never_the_nodes(zc, hub):
    for access in ("public", "gated"):
        hub.commit("org/" + access, {"model.bin": access.encode()})
        hub.restrict("org/" + access, access, "node", "tenant")
    with Node(zc, f"{hub.url},{hub.cdn_url}", hub.env() | {"HF_TOKEN": "node"}) as node:
        assert node.publish(node.volume(PUBLIC | ANONYMOUS, {})).read("model.bin") == b"public"
        own = node.volume(GATED | {"hf-endpoint": hub.url}, {"HF_TOKEN": "tenant\n"})
        assert node.publish(own).read("model.bin") == b"gated"
        for attributes, secrets, message in [
            (GATED, {}, "exactly one kind of credentials: HF_TOKEN"),
            (GATED, {"HF_TOKEN": "\n"}, "is empty"),
            (GATED | ANONYMOUS, {}, "is gated"),
            (GATED | {"node-credentials": "true"}, {}, "PersistentVolume"),
            (GATED | {"hf-token": zc.work + "/token"}, {}, "is not allowed"),
            (PUBLIC | ANONYMOUS | {"hf-endpoint": hub.url + "/other"}, {}, "value 'endpoints'"),
            (PUBLIC | ANONYMOUS | {"writable": "true"}, {}, "are read-only"),
        ]:
            status, error = node.try_publish(node.volume(attributes, secrets))
            assert status != "OK" and message in error, error
        assert "node" not in set().union(*hub.seen_tokens.values())
        claim = node.volume(GATED | {"node-credentials": "true"}, {}, claim="claim")
        assert node.publish(claim).read("model.bin") == b"gated"
