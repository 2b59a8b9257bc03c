"""All benchmarks, and which of their figures `RESULTS.md` shows."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Benchmark:
    """One benchmark command. The `quick` arguments shorten it to a check that it works."""

    name: str
    module: str
    arguments: tuple[str, ...]
    quick: tuple[str, ...]
    limit_s: float  # timeout

    def command(self, quick: bool) -> list[str]:
        """Return the arguments for `python -m`."""
        return [f"benchmarks.{self.module}", *self.arguments, *(self.quick if quick else ())]


def _of(module: str, quick: str = "", limit_s: float = 600, arguments: str = "") -> Benchmark:
    return Benchmark(module, module, tuple(arguments.split()), tuple(quick.split()), limit_s)


_HEADLINE: Final = "--rounds 4 --no-release --only sustained alone singles offered one reads idle status"
_BALANCER: Final = "--balancer --no-release --only socket rest trio-rest listener page page-quotes"
BENCHMARKS: Final = {
    benchmark.name: benchmark
    for benchmark in (
        _of("headline", "--rounds 1 --seconds 1 --sustained 10", 3_600, _HEADLINE),
        _of("alternatives", "--rounds 1 --seconds 1 --offered-seconds 1"),
        _of("failover", "--strikes 1", arguments="--strikes 7 --only SIGKILL --only SIGSTOP --only etcd"),
        _of("outages", "--strikes 1 --only socket rest listener", 3_600, "--no-release"),
        Benchmark("balancer", "outages", tuple(_BALANCER.split()), ("--strikes", "1", "--only", "socket"), 1_800),
        _of("distance", "--rounds 1 --seconds 1 --strikes 1 --only etcd", 1_800),
        _of("hung_disk", "--strikes 1"),
        _of("machine", "--commands 20000", arguments="--workload synth --accounts 100 --commands 300000"),
        _of("history", "--rows 20000"),
        _of("settlement", "--accounts 500"),
        _of("api_server", "--seconds 1", arguments="--seconds 2 --only rest --only peer --only fan-out --only clients"),
        _of("fix", "--rounds 1 --orders 2000", arguments="--rounds 15 --orders 8000"),
        _of("async_client", "--rounds 1"),
        _of("storage", "--rows 20000", arguments="--rows 300000"),
        _of("overload", "--seconds 6", arguments="--seconds 30"),
        Benchmark("market", "recorded_market", (), ("--only", "speed", "--seconds", "600"), 900),
        _of("free_money", "--only bars", 1_200),
        _of("backtest", "--only speed --rounds 1", 2_400),
        _of("bar_backtest", "--only peers portfolio years --rounds 1", 1_200),
        _of("hour", "--minutes 1", 4_500),
        _of("users", "--users 1000 --rounds 1 --seconds 1 --only latency etcd", 1_200, "--only latency etcd idle"),
        _of("reconnect", "--users 100 --rounds 1 --only plain", 1_800, "--rounds 2 --tls-users 1000"),
        _of("workers", "--rounds 1 --seconds 1", 1_200),
        _of("fixture", "--rounds 1"),
        _of("first_command"),
        _of("year", "--days 60 --orders 120000 --accounts 20 --daily-orders 20", 3_600),
        _of("changes", "--rounds 1 --seconds 1 --rows 5000 --days 20"),
        _of("greedy", "--seconds 15"),
        _of("shared_memory", "--seconds 1"),
        _of("ctp", "--rounds 1 --orders 20 --programs 3 --seconds 1", arguments="--rounds 25"),
        _of("live", "--contracts 10 20 --seconds 1 --rounds 1", 1_200),
        _of("whole_market", "--years 1 --entrants 5 --rounds 1", 1_800),
        _of("holds", "--users 20", 1_200),
        _of("peers", "--workload synth --commands 20000"),
    )
}


@dataclass(frozen=True, slots=True)
class Row:
    """A row of the results page. `figure` is a regular expression for the name of one of the benchmark's figures."""

    label: str
    benchmark: str
    figure: str
    beside: str = ""  # for comparisons: the name of etcd's measurement, or the value that qaexchange-rs claims


def offered_name(contender: str, per_second: int, percent: float) -> str:
    """Return the name of a figure that `benchmarks.alternatives` measures at a fixed rate."""
    return f"{contender}: {per_second:,} per second offered p{percent:g}"


RATE: Final = Row("Requests, 48 in flight", "alternatives", "cluster: throughput", "etcd: throughput")
LONE: Final = Row(
    "One request at a time, median", "alternatives", "cluster: one at a time p50", "etcd: one at a time p50"
)
LONE_P99: Final = Row(
    "One request at a time, p99", "alternatives", "cluster: one at a time p99", "etcd: one at a time p99"
)
KILL: Final = Row("Outage when the leader is killed, median", "failover", "SIGKILL, p50", "etcd, SIGKILL, p50")
PAUSE: Final = Row("Outage when the leader is paused, median", "failover", "SIGSTOP, p50", "etcd, SIGSTOP, p50")
HUNG_DISK: Final = Row(
    "Outage when the leader's disk hangs, median", "hung_disk", "hung disk, p50", "etcd, hung disk, p50"
)
BATCHES: Final = Row("Orders and cancels in batches of 100", "headline", "batches of 100")
IN_README: Final = (RATE, BATCHES, LONE, LONE_P99, KILL, PAUSE, HUNG_DISK)
IN_SHORT: Final = (RATE, LONE, LONE_P99, KILL, PAUSE, HUNG_DISK)
BLOCKED: Final = "hold: "  # begins the name of a figure that says how long an operation blocked a node
BESIDE_ETCD: Final = (
    RATE,
    Row("48 requests in flight, median latency", "alternatives", "cluster: p50", "etcd: p50"),
    LONE,
    LONE_P99,
    KILL,
    PAUSE,
    Row("The longest outage after a pause", "failover", "SIGSTOP, max", "etcd, SIGSTOP, max"),
    HUNG_DISK,
)
OFFERED_RATES: Final = (2_000, 5_000)
OFFERED_PERCENTILES: Final = {50: "median", 99: "p99", 99.9: "p99.9"}
OFFERED: Final = tuple(
    Row(
        f"{rate:,} per second, {label}",
        "alternatives",
        offered_name("cluster", rate, percent),
        offered_name("etcd", rate, percent),
    )
    for rate in OFFERED_RATES
    for percent, label in OFFERED_PERCENTILES.items()
)
OFFERED_BY_CLIENT: Final = (
    Row("5,000 per second through the Python client, median", "headline", "5,000 per second offered: median latency"),
    Row("The same, p99", "headline", "5,000 per second offered: p99 latency"),
)
BESIDE_CLAIMS: Final = (
    Row("Orders, three durable nodes", "headline", "batches of 100", "over 100,000 per s"),
    Row("Orders, one durable node", "headline", "batches of 100 on one node alone", "over 100,000 per s"),
    Row("Risk check, matching and clearing alone", "machine", "synth.*: throughput", "over 100,000 per s"),
    Row("Matching latency, p99", "machine", "synth.*: one command p99", "under 100 µs"),
    Row("REST: read an account", "headline", "REST reads of an account", "over 10,000 per s"),
    Row("WAL, batches of 1,000", "storage", "WAL appends, batches of 1000", "over 78,000 per s"),
    Row("Memtable write, p99", "storage", "MemTable write, p99", "under 10 µs"),
    Row("SSTable read, p99", "storage", "ours: point read, hot, p99", "under 50 µs"),
    Row("SQL, 100 rows", "history", "100 rows: SQL.*", "under 10 ms"),
    Row("SQL aggregate over a million trades", "history", ".*: SQL aggregate p50", "under 50 ms"),
    Row("The same with `query_threads = 2`", "history", ".*: SQL aggregate with two threads p50", "under 50 ms"),
    Row("Parquet scan", "history", "Parquet scan.*", "over 1 GB/s"),
    Row("Settlement, per account", "settlement", "one account", "under 1,000 µs"),
)
OVERLOAD: Final = (
    Row("Rate before and after the overload", "overload", "capacity"),
    Row("Orders offered during it", "overload", "orders offered"),
    Row("Orders executed during it", "overload", "orders executed"),
    Row("Median time to reject an order", "overload", "rejection p50"),
)
OTHERS: Final = (
    Row("REST orders on one node", "api_server", "REST submit"),
    Row("CPU per REST request of the costliest common client", "api_server", "CPU per request: the costliest .*"),
    Row("CPU per REST request on a new connection", "api_server", "CPU per request: a new connection .*"),
    Row("A book change reaches 1,000 subscribers, median", "api_server", "a book change to .* p50"),
    Row("The leader's CPU with 10,000 idle sockets that ping like our client", "outages", ".* idle sockets"),
    Row("FIX orders, three durable nodes", "fix", "pipelined: FIX"),
    Row("FIX, one order at a time, median", "fix", "one at a time, p50: FIX"),
    Row("A recorded contract at full speed, three nodes", "market", "one contract at full speed.*"),
    Row("The README's first command, from a fresh clone to a quoted market", "first_command", "from a fresh clone.*"),
    Row("`up` until five products trade and a chart is full", "market", "up: until .*"),
    Row("CPU of `up` without users", "market", "up: CPU of all its processes.*"),
    Row("Matching latency, p99.9", "machine", "synth.*: one command p99.9"),
    Row("Restart after 250 trading days", "year", "restart"),
)
