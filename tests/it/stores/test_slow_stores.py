# SPDX-License-Identifier: Apache-2.0
"""The limits of overload control: stores that are dead, distant, slow or uneven must not be treated as busy, and a
busy one must still serve readers. All times are on the idle clock."""

import concurrent.futures
import errno
import functools
import itertools
import os
import random
import signal
import subprocess
import threading

import pytest
from servers.capacity import Parallel, TimeShared
from servers.oddstore import Pattern
from servers.writestore import WriteStore
from support.busy_stores import ManyKeys, busy_stores, duration, small_files  # noqa: F401
from support.idle_clock import IDLE_CLOCK
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.spread]

FOREVER = 1e6
BACKGROUND = 48  # requests, with the option below
CONNECTIONS = "--max-connections", "64"
STALL_S = {"s3": 15, "gcs": 15, "hub": 15, "hdfs": 5}


def is_download(request):
    return ".jpg" in request.path or "op=OPEN" in request.path


def downloads_cost(seconds):
    return lambda request: seconds * is_download(request)


class Shaped:
    """A response stream in which each piece of a long body is followed by a request to the capacity `link`."""

    def __init__(self, out, link, piece):
        self.out, self.link, self.piece = out, link, piece

    def write(self, data):
        for at in range(0, len(data), self.piece):
            self.out.write(data[at:at + self.piece])
            if len(data) >= self.piece:
                self.link.serve(None)

    def __getattr__(self, name):
        return getattr(self.out, name)


def shaped_by(link, piece):
    """Returns a cost function with which responses begin at once, and are Shaped."""
    def cost(request):
        if not isinstance(request.wfile, Shaped):
            request.wfile = Shaped(request.wfile, link, piece)
        return 0

    return cost


def read_fails(m, path):
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        m.read(path)


def save(path, data):
    with open(path, "wb") as f:
        f.write(data)
        f.flush()
        os.fsync(f.fileno())


def warm(m):
    m.warm(timeout=600)


@pytest.fixture(name="background")
def background_jobs(busy):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        yield pool.submit


@pytest.mark.parametrize("store", STALL_S)
def test_a_dead_server_is_noticed_after_the_stall_timeout(busy, store):
    capacity, files, arrivals = busy.capacity(Parallel), small_files("d", 16), []
    m = getattr(busy, store)(files, capacity)("--prefetch", "off", "--read-timeout", "20s")
    os.listdir(m.join("d"))
    capacity.cost = lambda _: arrivals.append(IDLE_CLOCK.now()) or FOREVER
    assert duration(functools.partial(read_fails, m), *files) < 23
    assert STALL_S[store] - 1 < arrivals[len(files)] - arrivals[0] < STALL_S[store] + 2


def test_reads_time_out_although_the_store_answers_lookups(busy, background):
    capacity, files = busy.capacity(Parallel), small_files("d", 16)
    m = busy.s3(files | {f"{i}/file": b"" for i in range(200)}, capacity)("--prefetch", "off", "--read-timeout", "40s")
    os.listdir(m.join("d"))
    capacity.cost = downloads_cost(FOREVER)
    reads = background(duration, functools.partial(read_fails, m), *files)
    for i in itertools.takewhile(lambda _: not reads.done(), range(200)):
        busy.zc.ok("refresh", m.join(str(i)))
        os.listdir(m.join(str(i)))
        IDLE_CLOCK.wait(3)
    assert reads.result() < 44


@pytest.mark.parametrize(("store", "latency"), [("s3", 0.1), ("s3", 1), ("s3", 6), ("hdfs", 0.1), ("hdfs", 2)])
def test_a_stuck_connection_is_noticed_beside_working_ones(busy, background, store, latency):
    capacity, files, arrivals = busy.capacity(Parallel), small_files("d", 400), []
    m = getattr(busy, store)({**files, "stuck.jpg": bytes(77)}, capacity)("--prefetch", "off")

    def cost(request):
        if "stuck" in request.path or "length=77" in request.path:
            arrivals.append(IDLE_CLOCK.now())
            return FOREVER if len(arrivals) == 1 else latency
        return latency

    os.listdir(m)
    capacity.cost = cost
    stuck = background(m.read, "stuck.jpg")
    for path in itertools.takewhile(lambda _: not stuck.done(), files):
        m.read(path)
    assert stuck.result() == bytes(77)
    assert arrivals[1] - arrivals[0] < STALL_S[store] + 2


@pytest.mark.parametrize(("store", "resends"), [*((store, True) for store in ("s3", "gcs", "azure", "hub", "hdfs")),
                                                ("s3", False)])
def test_an_overtaken_read_is_sent_again(busy, background, store, resends):
    capacity, files = busy.capacity(Parallel), small_files("d", 4)
    options = ["--prefetch", "off", *["--no-resend"] * (not resends)]
    m = getattr(busy, store)({**files, "lost.jpg": bytes(77)}, capacity)(*options)
    arrivals = []

    def cost(request):
        if request.command == "GET" and ("lost" in request.path or "length=77" in request.path):
            arrivals.append(request.path)
            return FOREVER if len(arrivals) == 1 else 0.2
        return 0.2

    os.listdir(m)
    os.listdir(m.join("d"))
    capacity.cost = cost
    lost = background(duration, m.read, "lost.jpg")
    wait_for(lambda: arrivals)
    duration(m.read, *files)
    assert (lost.result() < 2.5) == resends
    assert m.status()["backend"]["reissued"] == resends


@pytest.mark.parametrize("seconds", [FOREVER, 3], ids=["dead", "slow"])
def test_reads_avoid_a_sick_datanode(busy, seconds):
    sick, *healthy = busy.capacity(), busy.capacity(Parallel), busy.capacity(Parallel)
    m = busy.hdfs(small_files("d", 600), sick, *healthy)(*CONNECTIONS)
    sick.cost = lambda _: seconds
    for capacity in healthy:
        capacity.cost = lambda _: 0.2
    took = duration(warm, m)
    print(took, sick.requests)
    assert took < 15


@pytest.mark.parametrize(("datanodes", "seconds"), [(1, 14), (2, 13), (3, 14), (6, 14)])
def test_a_read_succeeds_if_all_datanodes_are_slow(busy, datanodes, seconds):
    capacities, files = [busy.capacity(Parallel) for _ in range(datanodes)], small_files("d", 1)
    m = busy.hdfs(files, *capacities)()
    for capacity in capacities:
        capacity.cost = lambda _: seconds
    assert {path: m.read(path) for path in files} == files
    assert sum(capacity.requests for capacity in capacities) <= 5


@pytest.mark.parametrize(("store", "latency"), [("s3", 0.3), ("s3", 2), ("s3", 6), ("hdfs", 0.3), ("hdfs", 1.5)])
def test_a_parallel_store_gets_all_connections(busy, store, latency):
    """Only the first downloads of a mount are fewer."""
    capacity, rounds = busy.capacity(Parallel), 8
    m = getattr(busy, store)(small_files("d", rounds * BACKGROUND), capacity)(*CONNECTIONS)
    capacity.cost = downloads_cost(latency)
    took = duration(warm, m)
    print(took / latency, capacity.peak)
    assert took < (rounds + 3) * latency + 2


@pytest.mark.parametrize("store", ["s3", "hdfs"])
def test_a_fast_store_gets_all_connections_after_one_download(busy, background, store):
    capacity = busy.capacity(Parallel)
    m = getattr(busy, store)({**small_files("d", 100), "first": b"1"}, capacity)(*CONNECTIONS)
    assert m.read("first") == b"1"
    capacity.cost = downloads_cost(FOREVER)
    job = background(warm, m)
    try:
        wait_for(lambda: capacity.waiting >= BACKGROUND, 0.4)
    finally:
        capacity.close()
    job.result()


def test_a_fast_store_gets_all_connections_before_a_long_download_ends(busy, background):
    """The first bytes of each response come at once, and the others never."""
    capacity, link = busy.capacity(Parallel), busy.capacity(Parallel)
    m = busy.s3({f"d/{i}.jpg": Pattern(2 << 20) for i in range(BACKGROUND)}, capacity)(*CONNECTIONS)
    capacity.cost, link.cost = shaped_by(link, 1 << 20), lambda _: FOREVER
    job, began = background(warm, m), IDLE_CLOCK.now()
    try:
        wait_for(lambda: link.waiting >= BACKGROUND or IDLE_CLOCK.now() > began + 10)
        assert link.waiting >= BACKGROUND
    finally:
        link.close()
    job.result()


def test_readers_of_a_slow_parallel_store_do_not_wait_for_each_other(busy):
    capacity, files = busy.capacity(Parallel), small_files("d", 32)
    m = busy.s3(files, capacity)("--prefetch", "off")
    capacity.cost = downloads_cost(8)
    assert duration(m.read, *files) < 12


def test_a_store_that_becomes_slow_but_stays_parallel_keeps_its_connections(busy):
    capacity, rounds, latency = busy.capacity(Parallel), 8, 6
    m = busy.s3(small_files("d", 100 + rounds * BACKGROUND), capacity)(*CONNECTIONS)
    capacity.cost = lambda request: latency * is_download(request) * (capacity.requests > 100)
    took = duration(warm, m)
    print(took / latency, capacity.peak)
    assert took < (rounds + 3) * latency


@pytest.mark.parametrize(("least", "most"), [(1, 8), (4, 8)])
def test_a_parallel_store_with_uneven_latency_keeps_its_connections(busy, least, most):
    capacity, rounds, rng = busy.capacity(Parallel), 8, random.Random(1)
    m = busy.s3(small_files("d", rounds * BACKGROUND) | {"first": b"1"}, capacity)(*CONNECTIONS)
    m.read("first")
    capacity.cost = lambda request: rng.uniform(least, most) * is_download(request)
    assert duration(warm, m) < (rounds + 2) * (least + most) / 2


def test_slow_keys_do_not_hold_back_the_others(busy):
    capacity = busy.capacity(Parallel)
    m = busy.s3(small_files("d", 1000), capacity)(*CONNECTIONS)
    capacity.cost = lambda request: 10 if "5.jpg" in request.path else 0.1
    took = duration(warm, m)
    print(took)
    assert took < 36  # the hundred slow keys need three rounds


@pytest.mark.parametrize(("hung", "after", "used"),
                         [(3, 17, True), (12, 17, True), (12, 33, True), (20, 1, False), (20, 18, False)])
def test_hung_keys_do_not_stop_the_warming_of_others(busy, background, hung, after, used):
    """The second job starts `after` seconds later. A source that was `used` has a measured window."""
    capacity = busy.capacity(Parallel)
    m = busy.s3(small_files("hung", hung) | small_files("d", 100) | {"first": b"1"}, capacity)(*CONNECTIONS)
    if used:
        m.read("first")
    capacity.cost = lambda request: is_download(request) * (FOREVER if "hung" in request.path else 0.1)
    job = background(m.warm, "hung", timeout=600)
    try:
        wait_for(lambda: capacity.waiting >= 3)
        IDLE_CLOCK.wait(after)
        assert duration(m.warm, "d") < 5
    finally:
        capacity.close()
    job.result()


@pytest.mark.parametrize("slow", [1, 3])
@pytest.mark.parametrize("call", ["save", "list"])
def test_slow_answers_without_a_queue_delay_no_other_application(busy, background, call, slow):
    """After `slow` simultaneous slow calls, as many are stuck while another application makes its own."""
    capacity = busy.capacity(Parallel)
    files = {f"{kind}{i}/file": b"" for kind in ("quick", "slow", "stuck") for i in range(3)}
    m = busy.s3(files, capacity)("--writable")
    os.listdir(m)

    def run(directory):
        if call == "list":
            os.listdir(m.join(directory))
        else:
            save(m.join(directory, "new"), b"x")

    def cost(request):
        if (request.command == "PUT") != (call == "save"):
            return 0
        return 9 if "slow" in request.path else FOREVER * ("stuck" in request.path)

    run("quick0")
    capacity.cost = cost
    assert duration(run, *(f"slow{i}" for i in range(slow))) > 8
    stuck = background(duration, run, *(f"stuck{i}" for i in range(slow)))
    try:
        wait_for(lambda: capacity.waiting)
        IDLE_CLOCK.wait(1)
        assert duration(run, "quick1") < 2
    finally:
        capacity.close()
    stuck.result()


@pytest.mark.parametrize("job", ["uploads", "copies"])
def test_slow_writes_stay_parallel_beside_quick_reads(busy, background, job):
    capacity, data, seconds = busy.capacity(Parallel), bytes(2 << 20), 20
    files = small_files("d", 200) | {f"old/{i}.bin": data for i in range(24)}
    m = busy.s3(files, capacity)("--writable", *CONNECTIONS)
    capacity.cost = lambda request: seconds if request.command == "PUT" and ".bin" in request.path else 0.03

    if job == "uploads":
        writes = background(duration, lambda i: save(m.join(f"{i}.bin"), data), *range(24))
    else:
        writes = background(duration, lambda name: os.rename(m.join("old"), m.join(name)), "new")
    wait_for(lambda: capacity.waiting >= 16)
    assert duration(m.warm, "d") < seconds / 2
    print(writes.result())
    assert writes.result() < 2.5 * seconds  # a store's first copy is sent alone


def test_a_full_link_stays_full(busy):
    """Responses begin at once, and their bodies take longer than the stall timeout."""
    link, piece, pieces, count, piece_s = busy.capacity(), 32 << 10, 8, 96, 0.05

    capacity = busy.capacity(Parallel)
    m = busy.s3({f"d/{i}": bytes(pieces * piece) for i in range(count)}, capacity)(*CONNECTIONS)
    capacity.cost, link.cost = shaped_by(link, piece), lambda _: piece_s
    assert duration(warm, m) < 1.15 * count * pieces * piece_s
    assert m.requests()["gets"] == count


def test_an_outage_leaves_no_small_window_behind(busy, background):
    capacity, rounds = busy.capacity(Parallel), 6
    m = busy.s3({**small_files("d", rounds * BACKGROUND), "a.jpg": b"a", "b.jpg": b"b"}, capacity)(*CONNECTIONS)
    assert m.read("a.jpg") == b"a"
    capacity.cost = downloads_cost(FOREVER)
    job = background(m.warm, "d")
    wait_for(lambda: capacity.waiting > BACKGROUND)  # the first retries are stuck too
    IDLE_CLOCK.wait(1)
    capacity.cost = downloads_cost(0.1)
    assert duration(m.read, "b.jpg") < 2
    took = duration(lambda _: job.result(), None)
    print(took)
    assert took < STALL_S["s3"] + 3


@pytest.mark.parametrize(("call", "latency", "outage", "limit"),
                         [("read", 0, 20, 34), ("list", 0, 25, 45), ("list", 6, 25, 52)])
def test_a_call_outlasts_a_short_outage(busy, call, latency, outage, limit):
    """Requests that arrive during the outage are never answered. The last answer before it takes `latency`."""
    capacity = busy.capacity(Parallel)
    m = busy.s3(small_files("d", 2) | small_files("e", 2), capacity)("--prefetch", "off")
    os.listdir(m)
    os.listdir(m.join("d"))
    capacity.cost = lambda _: latency
    m.read("d/0000.jpg")
    end = IDLE_CLOCK.now() + outage
    capacity.cost = lambda _: FOREVER * (IDLE_CLOCK.now() < end)
    took = duration(m.read, "d/0001.jpg") if call == "read" else duration(os.listdir, m.join("e"))
    assert outage < took < limit


@pytest.mark.parametrize(("store", "cost"), [("s3", 0.5), ("hdfs", 0.15)])
def test_a_reader_does_not_wait_behind_a_warming_job(busy, background, store, cost):
    capacity, wanted = busy.capacity(), small_files("wanted", 3)
    m = getattr(busy, store)(small_files("d", 150) | wanted, capacity)("--prefetch", "off")
    os.listdir(m.join("wanted"))
    capacity.cost = lambda _: cost
    job = background(m.warm, "d", timeout=600)
    wait_for(lambda: capacity.requests > 40)
    waits = [duration(m.read, path) for path in wanted]
    print(waits)
    job.result()
    assert max(waits) < STALL_S[store] / 2


def test_a_listing_does_not_wait_behind_those_of_a_warming_job(busy, background):
    capacity, wanted = busy.capacity(), [f"wanted/{i}" for i in range(3)]
    m = busy.namenode({f"{name}/file": b"" for name in wanted + [f"d/{i}" for i in range(100)]}, capacity)()
    os.listdir(m.join("wanted"))
    capacity.cost = lambda _: 1
    job = background(m.warm, "d", timeout=600)
    wait_for(lambda: capacity.requests > 45)  # The first ones were sent while the store was fast.
    waits = [duration(os.listdir, m.join(name)) for name in wanted]
    print(waits)
    assert max(waits) < 10 and not job.done()
    job.result()


@pytest.mark.parametrize("store", ["s3", "hdfs", "directory"])
@pytest.mark.parametrize("end", ["interrupt", "unmount"])
def test_a_warming_job_on_a_busy_store_ends_at_once(busy, store, end):
    capacity = busy.capacity()
    m = getattr(busy, store)(small_files("d", 400), capacity)()
    capacity.cost = lambda _: 0.5
    with subprocess.Popen([busy.zc.binary, "warm", m.path], env=busy.zc.env) as job:
        wait_for(lambda: capacity.requests > 30)
        began = IDLE_CLOCK.now()
        if end == "interrupt":
            job.send_signal(signal.SIGINT)
        else:
            assert m.umount().returncode == 0
        assert job.wait(60) != 0
    assert IDLE_CLOCK.now() - began < 3
    wait_for(lambda: capacity.waiting == 0)
    assert capacity.requests < 100


@pytest.mark.parametrize(("sources", "quick", "cost", "count"),
                         [(4, 0, 0.5, 320), (1, 60, 0.5, 320), (4, 60, 0.125, 1000)])
def test_sources_share_a_busy_server(busy, sources, quick, cost, count):
    """The server becomes busy after `quick` requests, when the sources use all their connections."""
    capacity = busy.capacity()
    store = busy.enter_context(ManyKeys({k: v for i in range(sources)
                                         for k, v in small_files(f"d{i}", count // sources).items()}))
    capacity.limit(store.server)
    m = busy.zc.mount([f"/d{i}=s3://bucket/d{i}" for i in range(sources)], *CONNECTIONS, server=store)
    capacity.cost = lambda request: cost * is_download(request) * (capacity.requests > quick)
    took = duration(functools.partial(m.warm, timeout=600), *(f"d{i}" for i in range(sources)))
    print(took, m.requests()["gets"])
    assert took < 1.3 * count * cost
    assert m.requests()["gets"] <= 1.2 * count


def test_a_time_shared_store_gets_each_request_once(busy):
    """Requests that it gets together all end late, so no answer shows that it lives."""
    capacity, count, cost = busy.capacity(TimeShared), 120, 1
    m = busy.s3(small_files("d", count), capacity)()
    capacity.cost = downloads_cost(cost)
    took = duration(warm, m)
    print(took, m.requests()["gets"])
    assert took < 1.3 * count * cost
    assert m.requests()["gets"] <= 1.2 * count


def test_a_cluster_warms_from_three_busy_datanodes(busy):
    capacities, count, cost = [busy.capacity() for _ in range(3)], 300, 0.25
    mount, nodes = busy.hdfs(small_files("d", count), *capacities), Nodes(busy.zc)
    mounts = [mount("--bind", nodes.address(i), "--node-name", f"n{i}", *["--join", nodes.address(1)] * (i > 1))
              for i in range(1, 5)]
    nodes.meet(*mounts)
    for capacity in capacities:
        capacity.cost = lambda _: cost
    took = duration(lambda m: busy.zc.ok("warm", "--cluster", m.path), mounts[0])
    print(took, [capacity.requests for capacity in capacities])
    assert took < 1.3 * count * cost / len(capacities)
    assert sum(capacity.requests for capacity in capacities) <= 1.2 * count


class RateLimited(WriteStore):
    """Refuses the requests with the method `limited` beyond 20 a second."""

    limited, free_at, refused = None, 0, 0

    def answer(self, request):
        with self.lock:
            now = IDLE_CLOCK.now()
            refuses = request.command == self.limited and self.free_at > now + 0.1
            self.refused += refuses
            if request.command == self.limited and not refuses:
                self.free_at = max(self.free_at, now) + 1 / 20
        if refuses:
            request.refuse(503, "SlowDown")
        return refuses or super().answer(request)


@pytest.mark.parametrize("limited", ["PUT", "GET"])
def test_throttled_writes_leave_reads_their_rate_and_the_reverse(busy, background, limited):
    """Each client has its own directory, because the kernel serializes the creation of files in one."""
    clients, count, stop = range(16), 10, threading.Event()
    files = {k: v for client in clients for k, v in small_files(str(client), 200).items()}
    capacity, store = busy.capacity(Parallel), busy.enter_context(RateLimited(files))
    capacity.limit(store.server)
    m = busy.zc.mount("s3://bucket", "--writable", "--metadata-ttl", "1d", "--prefetch", "off", server=store)
    for client in clients:
        os.listdir(m.join(str(client)))
    numbers = {(method, client): itertools.count() for method in ("PUT", "GET") for client in clients}

    def call(method, client):
        number = next(numbers[method, client])
        if method == "PUT":
            save(m.join(f"{client}/{number}.json"), b"{}")
        else:
            m.read(f"{client}/{number:04}.jpg")

    def flood(client):
        while not stop.is_set():
            call(limited, client)

    def measured(client):
        for _ in range(count):
            call("GET" if limited == "PUT" else "PUT", client)

    capacity.cost, store.limited = lambda _: 0.3, limited
    alone = duration(measured, *clients)
    flooding = background(duration, flood, *clients)
    try:
        wait_for(lambda: store.refused > 10)
        beside = duration(measured, *clients)
    finally:
        stop.set()
    flooding.result()
    print(alone, beside, store.refused)
    assert beside < 1.5 * alone  # The clock's steps add to each round trip; test_limit_throttling.c is exact.
