"""Saved runs, and the page `RESULTS.md` that is generated from them.

Each benchmark's newest run is one JSON file in `results/`, with all its figures. The page shows a selection
(`benchmarks.catalogue`).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from benchmarks import chart, outage_table, readme, repeats
from benchmarks.catalogue import (
    BENCHMARKS,
    BESIDE_CLAIMS,
    BESIDE_ETCD,
    BLOCKED,
    IN_README,
    IN_SHORT,
    OFFERED,
    OFFERED_BY_CLIENT,
    OTHERS,
    OVERLOAD,
    Row,
)
from benchmarks.markdown import capital, hardware, measured, section, table, unit
from benchmarks.report import Figure, number, rounded
from benchmarks.run import Run
from benchmarks.users import plot

HERE: Final = Path(__file__).parent
PAGE: Final = "RESULTS.md"
CHART: Final = "results/timeline.svg"
USERS_CHART: Final = "results/users.svg"
BUSY_CORES: Final = 0.2  # a run is not published if other processes used more cores than this


class Results:
    """The saved runs under `folder`, by benchmark."""

    def __init__(self, folder: Path = HERE) -> None:
        self._folder = folder
        paths = {name: self._path(name) for name in BENCHMARKS}
        self.runs = {
            name: msgspec.json.decode(path.read_bytes(), type=Run) for name, path in paths.items() if path.exists()
        }

    def _path(self, name: str) -> Path:
        return self._folder / "results" / f"{name}.json"

    def save(self, run: Run) -> None:
        """Replace the benchmark's saved run, or add to its repeated runs, and rewrite the page."""
        run = repeats.add(self.runs.get(run.name), run)
        self.runs[run.name] = run
        self._path(run.name).parent.mkdir(parents=True, exist_ok=True)
        self._path(run.name).write_bytes(msgspec.json.format(msgspec.json.encode(run), indent=1) + b"\n")
        self.write_page()

    def write_page(self) -> None:
        if "headline" in self.runs and (timelines := self.runs["headline"].report.timelines):
            (self._folder / CHART).write_text(chart.svg({"three nodes": next(iter(timelines.values()))}), "utf-8")
        if "users" in self.runs:
            (self._folder / USERS_CHART).write_text(plot.svg(self.runs["users"].report.figures), "utf-8")
        (self._folder / PAGE).write_text(self.page(), "utf-8")
        if self._folder == HERE:
            for name, text in self.summaries().items():
                path = HERE.parent / name
                path.write_text(readme.SECTION.sub(text, path.read_text("utf-8")), "utf-8")

    def summaries(self) -> dict[str, str]:
        """Return the generated section of each other document, if its figures were measured."""
        texts = readme.sections(self.figure, self.runs) if "headline" in self.runs else {}
        if "outages" in self.runs and "balancer" in self.runs:
            texts[outage_table.PAGE] = outage_table.section(self.runs["outages"], self.runs["balancer"])
        return texts

    def figure(self, benchmark: str, name: str) -> Figure | None:
        """Return the first figure of a benchmark's saved run whose name matches the regular expression."""
        return next((figure for figure in self._figures(benchmark) if re.fullmatch(name, figure.name)), None)

    def missing(self, benchmark: str) -> list[str]:
        """Return the figures that the page or the READMEs want from a benchmark, and that its saved run lacks."""
        pairs = dict.fromkeys((*BESIDE_ETCD, *OFFERED, *IN_README))
        rows = (*pairs, *IN_SHORT, *BESIDE_CLAIMS, *OVERLOAD, *OTHERS)
        wanted = [(row.benchmark, row.figure) for row in dict.fromkeys(rows)]
        wanted += [(row.benchmark, row.beside) for row in pairs if row.beside]
        return [name for source, name in wanted if source == benchmark and self.figure(source, name) is None]

    def to_publish(self) -> list[str]:
        """Return the benchmarks of a full run: those that have a saved run, and those that the documents cite."""
        shown = {row.benchmark for row in IN_README} | {"outages", "balancer", "reconnect", "async_client", "holds"}
        return [name for name in BENCHMARKS if name in self.runs or name in shown]

    def origins(self) -> list[str]:
        """Return each commit and machine on which a saved run was measured. The published page has only one."""
        return sorted({run.origin for run in self.runs.values()})

    def page(self) -> str:
        parts = [
            *section("In short", self._beside_etcd(IN_SHORT), _WITH_ETCD, self._in_short()),
            *self._failed_orders(),
            *section("Beside etcd", self._beside_etcd(_NOT_IN_SHORT), _WITH_ETCD, _ETCD),
            *self._offered(),
            *section("Across cities", self._distance(), _ALL, _DISTANCE),
            *self._headline(),
            *section("Overload", self._rows(OVERLOAD), _ALONE, _OVERLOAD),
            *self._users(),
            *section("Reconnecting after a failover", (row[:2] for row in self._all("reconnect")), _ALONE, _RECONNECT),
            *self._whole_market(),
            *section("The longest holds", self._holds(), ("", *_HOLD_SIZES), _HOLDS),
            *self._hour(),
            *section("Worker processes", self._workers(), ("", *_WORKER_KINDS), _WORKERS),
            *section("Backtests on bars", self._bars(), _ALONE, _BARS),
            *section("Backtests on ticks", self._all("backtest"), _WITH_NOTES, _TICKS),
            *section("CTP", self._all("ctp"), _ALL, _CTP),
            *section("Other figures", [*self._others(), *self._all("async_client")], _ALL),
            *section("Beside qaexchange-rs", self._beside_claims(), ("", "measured here", "its claim"), _CLAIMS),
        ]
        return "\n\n".join(["# Benchmark results", _INTRODUCTION, *parts, *self._conditions()]) + "\n"

    def _in_short(self) -> str:
        machines = sorted({hardware(run.machine) for run in self.runs.values()})
        text = _IN_SHORT.format(machine=" or ".join(machines))
        return f"{text} {repeats.method(self.runs)}".strip()

    def _failed_orders(self) -> Iterator[str]:
        """Say at which load orders failed, if any did."""
        failures = self.figure("users", "failed orders and lost sockets")
        if failures is not None and failures.value:
            yield f"Orders failed at these loads: {failures.note}."

    def _offered(self) -> Iterator[str]:
        rows = list(self._beside_etcd(OFFERED))
        if not rows:
            return
        rows += self._beside_etcd(OFFERED_BY_CLIENT)
        yield from section("Latency at a fixed rate", rows, _WITH_ETCD, _OFFERED)
        for figure in self._figures("alternatives"):
            if figure.name.endswith("offered p50") and (notes := repeats.notes(self.runs["alternatives"], figure)):
                yield f"{figure.name.removesuffix(' p50')}: {notes}."

    def _conditions(self) -> Iterator[str]:
        links: defaultdict[str, list[str]] = defaultdict(list)
        for name in filter(self.runs.__contains__, BENCHMARKS):
            run = self.runs[name]
            links[f"{capital(run.origin)}, {run.report.build}"].append(f"[{name}](results/{name}.json)")
        yield "## How they were measured"
        yield _RUNS
        yield "\n".join(f"* {conditions}: {', '.join(names)}." for conditions, names in links.items())

    def _headline(self) -> Iterator[str]:
        if "headline" not in self.runs:
            return
        report = self.runs["headline"].report
        figures = [figure for figure in self._figures("headline") if not _DETAIL.search(figure.name)]
        claims = {row.figure: row.beside for row in BESIDE_CLAIMS if row.benchmark == "headline"}
        rows = []
        for figure in figures:
            claim = _claim(figure, claims[figure.name]) if figure.name in claims else ""
            rows.append((capital(figure.name), self._with_range("headline", figure), claim))
        head = "", "measured", "[qaexchange-rs claims](#beside-qaexchange-rs)"
        yield from section("Throughput and latency", rows, head, _HEADLINE)
        if cost := self.figure("headline", "batches of 100: CPU per request, matching thread"):
            yield _OWN_CORE.format(cost=self._with_range("headline", cost), rate=rounded(1e6 / cost.value))
        if report.timelines:
            yield f"![Orders per second over time]({CHART})"
        notes = {figure.name: repeats.notes(self.runs["headline"], figure) for figure in figures}
        lines = [f"* {capital(name)}: {note}." for name, note in notes.items() if note]
        if lines:
            yield "\n".join(lines)

    def _distance(self) -> Iterator[Sequence[str]]:
        for name, value, compared in self._all("distance"):
            if name.startswith("Cluster: ") and compared:
                yield capital(name.removeprefix("Cluster: ")), value, compared

    def _users(self) -> Iterator[str]:
        if "users" in self.runs:
            rows = (row for row in self._all("users") if not plot.POINT.fullmatch(row[0]))
            yield from section("Many users", rows, _ALL, _USERS)
            yield f"![Latency against the number of subscribers]({USERS_CHART})"

    def _whole_market(self) -> Iterator[str]:
        rows = [*self._all("live", "Live prices, "), *self._all("whole_market")]
        rows = [row for row in rows if not row[0].startswith(capital(BLOCKED))]
        yield from section("The whole market", rows, _ALL, _WHOLE_MARKET)
        blocked = [figure for figure in self._figures("whole_market") if figure.name.startswith(BLOCKED)]
        if blocked:
            longest = max(blocked, key=lambda figure: figure.value)
            timeout = number(longest.peer_value or 0)
            yield _LONGEST_BLOCK.format(count=len(blocked), longest=measured(longest), timeout=timeout)

    def _holds(self) -> Iterator[Sequence[str]]:
        """Yield the five steps with the longest holds on the largest exchange."""
        by_size: defaultdict[str, dict[str, Figure]] = defaultdict(dict)
        for figure in self._figures("holds"):
            size, _, step = figure.name.partition(": ")
            by_size[size][step] = figure
        largest = by_size[_HOLD_SIZES[-1]]
        for step in sorted(largest, key=lambda step: largest[step].value, reverse=True)[:5]:
            request, _, case = step.partition(", ")
            yield f"`{request}` {case}".strip(), *(measured(by_size[size][step]) for size in _HOLD_SIZES)

    def _workers(self) -> Iterator[Sequence[str]]:
        ratios: defaultdict[str, dict[str, str]] = defaultdict(dict)
        for figure in self._figures("workers"):
            load, _, kind = figure.name.rpartition(", ")
            if figure.peer_value:
                ratios[load][kind] = f"{figure.value / figure.peer_value:.2f}"
        for load, by_kind in ratios.items():
            yield capital(load), *(by_kind.get(kind, "") for kind in _WORKER_KINDS)

    def _bars(self) -> Iterator[Sequence[str]]:
        for figure in self._figures("bar_backtest"):
            if _BESIDE_A_PEER.search(figure.name):
                yield capital(figure.name), measured(figure)
            elif figure.name.startswith("first conversion"):
                amounts = figure.note.partition(";")[0]
                yield capital(figure.name), f"{measured(figure)} ({amounts})"

    def _hour(self) -> Iterator[str]:
        if "hour" not in self.runs:
            return
        timelines = self.runs["hour"].report.timelines
        minutes = [one for one in _MINUTES if one <= min(map(len, timelines.values()))]
        yield from section("An hour at full load", self._all("hour"), _ALL, _HOUR)
        rows = [(name, *(number(values[one - 1]) for one in minutes)) for name, values in timelines.items()]
        yield table(("minute", *map(str, minutes)), rows)

    def _figures(self, benchmark: str) -> list[Figure]:
        return repeats.medians(self.runs[benchmark]) if benchmark in self.runs else []

    def _with_range(self, benchmark: str, figure: Figure) -> str:
        return f"{repeats.spread(self.runs[benchmark], figure)} {unit(figure)}".strip()

    def _rows(self, rows: Iterable[Row]) -> Iterator[Sequence[str]]:
        for row in rows:
            if ours := self.figure(row.benchmark, row.figure):
                yield row.label, measured(ours)

    def _all(self, benchmark: str, prefix: str = "") -> Iterator[Sequence[str]]:
        for figure in self._figures(benchmark):
            if not (_RELEASE.search(figure.name) or figure.name.startswith("this disk")):
                compared = "" if _RELEASE.match(figure.peer or figure.note) else figure.beside or figure.note
                yield capital(prefix + figure.name), measured(figure), compared

    def _beside_etcd(self, rows: Iterable[Row]) -> Iterator[Sequence[str]]:
        for row in rows:
            ours = self.figure(row.benchmark, row.figure)
            if ours is None:
                continue
            theirs = self.figure(row.benchmark, row.beside)
            if theirs is not None:
                yield row.label, measured(ours), measured(theirs), repeats.ratio(self.runs[row.benchmark], row)
            elif not row.beside:
                yield row.label, self._with_range(row.benchmark, ours), "", ""

    def _beside_claims(self) -> Iterator[Sequence[str]]:
        for row in BESIDE_CLAIMS:
            if row.benchmark != "headline" and (ours := self.figure(row.benchmark, row.figure)):
                yield row.label, measured(ours), _claim(ours, row.beside)

    def _others(self) -> Iterator[Sequence[str]]:
        for row in OTHERS:
            if ours := self.figure(row.benchmark, row.figure):
                yield row.label, measured(ours), "" if _RELEASE.match(ours.peer) else ours.beside


def _claim(figure: Figure, claim: str) -> str:
    """Return a claim such as `over 100,000 per s` or `under 10 µs`, with a mark if our figure does not reach it."""
    direction, amount, _ = claim.split(maxsplit=2)
    bound = float(amount.replace(",", ""))
    reached = figure.value > bound if direction == "over" else figure.value < bound
    return claim if reached else f"{claim} (**not reached**)"


_INTRODUCTION: Final = (
    "The nodes and their clients share [a machine](#how-they-were-measured), and both rates and ratios "
    "[depend on it](README.md#reading-the-results)."
)
_IN_SHORT: Final = (
    "Three durable nodes and their clients share {machine}. etcd is measured in the same run, "
    "[through raw sockets](#beside-etcd). Later sections measure [batches and memory](#throughput-and-latency), and "
    "[many users](#many-users). [Sizing](../docs/sizing.md) says what to do at each limit."
)
_NOT_IN_SHORT: Final = [row for row in BESIDE_ETCD if row not in IN_SHORT]
_WITH_ETCD: Final = ("", "qaexchange", "etcd", "ratio")
_HEADLINE: Final = (
    "Through the Python client, market makers rest and cancel orders, takers cross the spread, and all follow their "
    "fills and close positions. Rates count orders and cancels that a majority of three nodes has synced to disk. "
    "The batches run for three minutes, and a node's peak memory includes the process that writes a snapshot. "
    "The 50 sockets have 400 requests in flight. Each table measures a lone order in a run of its own, so those "
    "figures differ."
)
_OWN_CORE: Final = (
    "Three nodes and the client share two cores here, and qaexchange-rs states its figures for sixteen. In batches, "
    "the leader's matching thread takes {cost} of CPU time per request. With one such core to itself, it could take "
    "{rate} requests per second. **That rate is calculated, not measured.** More cores do not raise it; faster ones do."
)
# These stay in the saved run, or have another section.
_DETAIL: Final = re.compile("time: p99|CPU per request|SQL counts|200 users|second offered")
_RUNS: Final = "Each link has a run's command and date, and all its figures."
_ALL: Final = ("", "measured", "compared with")
_WITH_NOTES: Final = ("", "measured", "note")
_ALONE: Final = ("", "measured")
_MINUTES: Final = (1, 2, 5, 10, 20, 30, 40, 50, 60)
_HOUR: Final = "Three nodes get batches of 100. Memory includes a node's child processes."
_OVERLOAD: Final = (
    "Fifty sockets send orders that do not trade. Before and after the overload, they wait for responses. During it, "
    "they do not, and the leader is killed halfway through."
)
_RECONNECT: Final = (
    "Each user logs in with a token. Times count from the kill of the leader. Where the users log in at the same "
    "moment, they all connect first. One program that serves many users does that."
)
_USERS: Final = (
    "Each user has a socket without TLS, sends single orders at random times, and subscribes to the one order book. "
    "etcd gets puts of one key that all its connections watch, also at random times, so their number varies by a few "
    "percent. It owes each watcher every change, while qaexchange "
    "[merges changes under load](../docs/sizing.md#market-data). The chart lacks a point where most requests failed. "
    "Failures are summed over all loads; the heaviest sends about 4,000 orders in each of three rounds."
)
_WHOLE_MARKET: Final = (
    "Every live contract ticks twice a second, all at the same moment, so a tick waits for half of the others. "
    "The feed's process and three nodes share the cores."
)
_LONGEST_BLOCK: Final = (
    "With five years of contracts and a contest of 1,000, the slowest of {count} kinds of operation blocked a node for "
    "{longest}. The election timeout is {timeout} ms."
)
_HOLD_SIZES: Final = ("1,000 users", "10,000 users")
_HOLDS: Final = (
    "A hold is the matching thread's CPU time between two polls of its sockets, in which it serves nobody. The aim is "
    "at most 50 ms. One node gets a request for nearly every route and for the messages of `/ws` and DIFF, and each "
    "figure includes the work that follows, such as a settlement's steps. Each user has three positions, ten "
    "resting orders and a stop, and 1,000 are in a contest. These five were the longest; "
    "[the method](README.md#holds) has more."
)
_RELEASE: Final = re.compile(r"\d+\.\d+\.\d+")  # comparisons with releases stay in the saved runs
_DISTANCE: Final = "Proxies add these round trips between the nodes. Both systems have the shipped timeouts."
_WORKERS: Final = "CPU time of the matching thread, as a ratio to that without a worker. Less is better."
_WORKER_KINDS: Final = ("with an API worker",)
_BESIDE_A_PEER: Final = re.compile(r"(beside|as a ratio to) (vn\.py|NautilusTrader)")
_BARS: Final = (
    "Ratios of CPU time without a compiled build, so less is better. vn.py's templates take longer here, because we "
    "check margin and record the equity on every bar, and clear every order; vn.py also gets its bars ready-made. "
    "The minute bars are four months of rebar, the daily ones six years of an index future, and the ten years random. "
    "The rows from start to result compare the elapsed time of `DoubleMaStrategy` in new processes, with imports, "
    "loading and statistics. A first run also reads a CSV file into our cache, or into vn.py's SQLite database. "
    "The numbers of fills differ a little, because "
    "[the rules differ](../docs/backtest-reference.md#differences-from-vnpys-backtesters)."
)
_TICKS: Final = (
    "Snapshots of rubber per CPU second, compiled, and their ratios. More is better, except for memory. "
    "The moving average is the example strategy, which takes only bars."
)
_CTP: Final = (
    "A program sends one order at a time through the front. Then 100 programs subscribe to ten contracts each. "
    "Their logins are much slower if the leader must check their passwords again, which it does after a minute."
)
_ETCD: Final = (
    "The main rows are [above](#in-short). "
    "Three durable nodes each, loaded through raw sockets. qaexchange checks risk, matches and clears each order; etcd "
    "stores the same bytes with a gRPC put. Both have the same election timeouts. In an outage, etcd's writers try "
    "another node after 50 ms. A power cut closes no connections, so it is like a pause. etcd recovers sooner from a "
    "pause and from [a hung disk](../docs/operating.md#when-a-disk-hangs). "
    "The manual has the [outage of each client](../docs/failover.md#outages-by-client), and "
    "[the chaos results](../chaos/RESULTS.md) have our outages after other faults."
)
_OFFERED: Final = (
    "Single requests arrive at even intervals, on 16 raw sockets for both systems. Latency counts from the time that a "
    "request was due. A rejection counts as a response, and any rejections are listed below the table. The Python "
    "client has [its own order flow](#throughput-and-latency), and takes much more of the shared CPU than a raw socket."
)
_CLAIMS: Final = (
    "The Rust system that this project follows publishes these targets for a 16-core Ryzen 9 5950X. We could not build "
    "it, so they are its claims and not our measurements, and its workloads may differ. It also claims a failover in "
    "under 0.5 s."
)
