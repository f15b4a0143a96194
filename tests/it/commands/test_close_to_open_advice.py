# SPDX-License-Identifier: Apache-2.0
"""The advice for a job that reads many files of a writable source, and both of its remedies."""

import re
import subprocess
import time
from pathlib import Path

import pytest
from support.paths import ROOT
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.zcache import settle, wait_for

pytestmark = [pytest.mark.in_gate, pytest.mark.needs("fuse")]

ADVICE = re.compile(r"separate read-only source, or use (--metadata-ttl 60)")
FILES, DELAY_S = 20, 0.025
EPOCHS = "for epoch in 1 2 3 4 5 6; do cat data/* >/dev/null; done"
POLLS = "for step in $(seq 120); do test ! -e stop; done"


@pytest.fixture(name="server")
def server_fixture(stores):
    return stores.get("versitygw")


@pytest.fixture(name="distant")
def distant_fixture(bucket):
    for number in range(FILES):
        bucket.put(f"data/{number}", b"sample")
    bucket.proxy.on_response = lambda request, status: time.sleep(DELAY_S)
    return bucket


def advice_in_log(zc):
    return [match for log in Path(zc.logs).iterdir() for match in ADVICE.findall(log.read_text())]


def run_job(m, job):
    subprocess.run(["sh", "-ec", job], cwd=m, check=True)


def test_status_and_one_line_of_the_log_give_remedies_that_work(zc, distant, idle_clock):
    m = distant.mount()
    wait_for(lambda: run_job(m, EPOCHS) or advice_in_log(zc), seconds=120)
    [option] = ADVICE.findall(" ".join(zc.ok("status", m).stdout.split()))
    run_job(m, EPOCHS)
    assert advice_in_log(zc) == [option]

    url = f"s3://{distant.name}"
    for remedied in (distant.mount(*option.split()),
                     zc.mount([f"/data={url}/data", f"/out={url}/out"], "--writable=/out", server=distant.proxy)):
        run_job(remedied, EPOCHS)
        settle([remedied])
        distant.requests.clear()
        run_job(remedied, EPOCHS)
        assert distant.requests == []


def test_the_advice_for_a_read_only_source_keeps_the_writable_one_close_to_open(zc, distant):
    for number in range(60):
        distant.put(f"data/class{number}/deep/sample", b"")
    sources = [f"/{name}=s3://{distant.name}/{name}" for name in ("data", "out")]
    m = zc.mount(sources, "--writable=/out", server=distant.proxy)

    def advice():
        zc.ok("refresh", m)
        run_job(m, "ls -R data >/dev/null")
        return m.status()["bottleneck"]["cause"] == "listings" and " ".join(zc.ok("status", m).stdout.split())

    text = wait_for(advice)
    assert "raise --metadata-ttl" not in text
    option = re.search(r"use (--frozen=)/PATH", text)[1] + "/data"
    remedied = zc.mount(sources, "--writable=/out", option, server=distant.proxy)
    assert [source["consistency"] for source in remedied.status()["sources"]] == ["ttl", "close-to-open"]


def test_git_status_needs_no_request_with_the_option_of_the_guide(zc, bucket, idle_clock):
    option = re.search(r"Mount a checkout with `(.*?)`", Path(ROOT, "docs/guide/applications.md").read_text())[1]
    m = bucket.mount(*option.split())
    run_job(m, "git init -q --template=; echo 1 >a; echo 2 >b; git add .; git status")
    bucket.requests.clear()
    run_job(m, "git --no-optional-locks status")
    assert bucket.keys_of("HeadObject", "GetObject") == []


@pytest.mark.parametrize("job, options, advises", [
    pytest.param(EPOCHS, [], True, id="epochs"),
    pytest.param(EPOCHS, ["--metadata-ttl", "60"], False, id="epochs-with-ttl"),
    pytest.param(POLLS, [], False, id="polls")])
def test_the_summary_of_run_advises_only_a_job_that_reads_known_files(zc, distant, job, options, advises):
    point, cache = zc.place()
    result = zc.ok("run", "--writable", "--cache-dir", cache, "--log-directory", zc.logs, *options,
                   f"s3://{distant.name}", point, "--", "sh", "-ec", f"cd '{point}'; {job}", env=distant.proxy.env())
    assert bool(ADVICE.search(result.stderr)) == advises
    assert advises or not advice_in_log(zc)
