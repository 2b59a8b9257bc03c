"""Saved runs, and the page `RESULTS.md` that is generated from them.

Each benchmark's newest run is one JSON file in `results/`, with all its figures. The page shows a selection
(`benchmarks.catalogue`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from benchmarks import chart
from benchmarks.catalogue import BENCHMARKS, BESIDE_CLAIMS, BESIDE_ETCD, OTHERS
from benchmarks.report import Figure, number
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
        """Replace the benchmark's saved run, and rewrite the page."""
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
                path.write_text(_SUMMARY.sub(text, path.read_text("utf-8")), "utf-8")

    def summaries(self) -> dict[str, str]:
        """Return the headline figures for each of the project's READMEs, if they were measured."""
        found = {key: self.figure("headline", name) for key, name in _SUMMARY_FIGURES.items()}
        values = {key: number(figure.value) for key, figure in found.items() if figure is not None}
        if len(values) < len(found):
            return {}
        texts = {
            name: text.format(machine=self.runs["headline"].machine, **values) for name, text in _SUMMARIES.items()
        }
        ratios = [row[-1] for row in self._beside_etcd()]
        if len(ratios) < len(BESIDE_ETCD):
            return texts
        return {name: _BESIDE_ETCD[name].format(*ratios) + text for name, text in texts.items()}

    def figure(self, benchmark: str, name: str) -> Figure | None:
        """Return the first figure of a benchmark's saved run whose name matches the regular expression."""
        figures = self.runs[benchmark].report.figures if benchmark in self.runs else []
        return next((figure for figure in figures if re.fullmatch(name, figure.name)), None)

    def missing(self, benchmark: str) -> list[str]:
        """Return the figures that the page wants from a benchmark, and that its saved run lacks."""
        wanted = [(row.benchmark, row.figure) for row in (*BESIDE_ETCD, *BESIDE_CLAIMS, *OTHERS)]
        wanted += [(row.benchmark, row.beside) for row in BESIDE_ETCD]
        return [name for source, name in wanted if source == benchmark and self.figure(source, name) is None]

    def origins(self) -> list[str]:
        """Return each commit and machine on which a saved run was measured. The published page has only one."""
        return sorted({f"commit {run.commit} on {run.machine}, with Python {run.python}" for run in self.runs.values()})

    def page(self) -> str:
        whole_market = *self._all("live", "Live prices, "), *self._all("whole_market")
        parts = [
            "# Benchmark results",
            f"These figures are of {' and '.join(self.origins())}. The nodes and their clients share the machine, "
            "whose speed varies: read [how precise the figures are](README.md#reading-the-results).",
            *_section("Beside etcd", self._beside_etcd(), ("", "qaexchange", "etcd", "ratio"), _ETCD),
            *_section("Across cities", self._distance(), _ALL, _DISTANCE),
            *self._headline(),
            *_section("The whole market", whole_market, _ALL, _WHOLE_MARKET),
            *_section("Beside qaexchange-rs", self._beside_claims(), ("", "measured here", "its claim"), _CLAIMS),
            *self._users(),
            *self._hour(),
            *_section("Worker processes", self._all("workers"), _ALL, _WORKERS),
            *_section("Backtests on bars", self._all("bar_backtest"), _ALL, _BARS),
            *_section("Other figures", self._others(), _ALL),
            *_section("How they were measured", self._conditions(), _RUN_COLUMNS, _RUNS),
        ]
        return "\n\n".join(parts) + "\n"

    def _conditions(self) -> Iterator[Sequence[str]]:
        for name in filter(self.runs.__contains__, BENCHMARKS):
            run = self.runs[name]
            yield f"[{name}](results/{name}.json)", f"`{run.command}`", run.report.build, f"{run.began:%Y-%m-%d}"

    def _headline(self) -> Iterator[str]:
        if "headline" not in self.runs:
            return
        report = self.runs["headline"].report
        figures = [figure for figure in report.figures if not _DETAIL.search(figure.name)]
        claims = {row.figure: row.beside for row in BESIDE_CLAIMS if row.benchmark == "headline"}
        rows = [(_capital(one.name), _value(one), claims.get(one.name, "")) for one in figures]
        head = "", "measured", "[qaexchange-rs claims](#beside-qaexchange-rs)"
        yield from _section("Throughput and latency", rows, head, _HEADLINE)
        if report.timelines:
            yield f"![Orders per second over time]({CHART})"
        notes = [f"* {_capital(figure.name)}: {figure.note}." for figure in figures if figure.note]
        if notes:
            yield "\n".join(notes)

    def _distance(self) -> Iterator[Sequence[str]]:
        for name, value, compared in self._all("distance"):
            if name.startswith("Cluster: ") and compared:
                yield _capital(name.removeprefix("Cluster: ")), value, compared

    def _users(self) -> Iterator[str]:
        if "users" in self.runs:
            rows = (row for row in self._all("users") if not plot.POINT.fullmatch(row[0]))
            yield from _section("Many users", rows, _ALL, _USERS)
            yield f"![Latency against the number of subscribers]({USERS_CHART})"

    def _hour(self) -> Iterator[str]:
        if "hour" not in self.runs:
            return
        timelines = self.runs["hour"].report.timelines
        minutes = [one for one in _MINUTES if one <= min(map(len, timelines.values()))]
        yield from _section("An hour at full load", self._all("hour"), _ALL, _HOUR)
        rows = [(name, *(number(values[one - 1]) for one in minutes)) for name, values in timelines.items()]
        yield _table(("minute", *map(str, minutes)), rows)

    def _all(self, benchmark: str, prefix: str = "") -> Iterator[Sequence[str]]:
        for figure in self.runs[benchmark].report.figures if benchmark in self.runs else ():
            if not (_RELEASE.search(figure.name) or figure.name.startswith("this disk")):
                compared = "" if _RELEASE.match(figure.peer) else figure.beside or figure.note
                yield _capital(prefix + figure.name), _value(figure), compared

    def _beside_etcd(self) -> Iterator[Sequence[str]]:
        for row in BESIDE_ETCD:
            ours, theirs = self.figure(row.benchmark, row.figure), self.figure(row.benchmark, row.beside)
            if ours and theirs:
                yield row.label, _value(ours), _value(theirs), _ratio(ours.value, theirs.value)

    def _beside_claims(self) -> Iterator[Sequence[str]]:
        for row in BESIDE_CLAIMS:
            if row.benchmark != "headline" and (ours := self.figure(row.benchmark, row.figure)):
                yield row.label, _value(ours), row.beside

    def _others(self) -> Iterator[Sequence[str]]:
        for row in OTHERS:
            if ours := self.figure(row.benchmark, row.figure):
                yield row.label, _value(ours), ours.beside


_HEADLINE: Final = (
    "Three nodes and the Python client share the machine. Market makers rest and cancel orders, takers cross the "
    "spread, and all of them follow their fills and close positions. Rates count orders and cancels that a majority "
    "has synced to disk. The 50 sockets have 400 requests in flight, so more share a log entry than beside etcd."
)
_DETAIL: Final = re.compile("p99|CPU per request|SQL counts|200 users")  # these stay in the saved run
_RUNS: Final = (
    "`python -m benchmarks` writes this page, from full runs on a quiet machine only. Each link has all figures of a "
    "run, with its targets and any comparison with an earlier release, including those that it missed."
)
_RUN_COLUMNS: Final = ("run", "command", "build", "date")
_SUMMARY: Final = re.compile(r"(?<=<!-- begin performance -->\n).*?(?=<!-- end performance -->)", re.DOTALL)
_SUMMARY_FIGURES: Final = {
    "batches": "batches of 100",
    "alone": "batches of 100 on one node alone",
    "singles": "single orders on 50 sockets",
    "latency": "one order at a time: median latency",
}
_SUMMARIES: Final = {
    "README.md": (
        "With three nodes and the Python client on one machine, {machine} ([all results](benchmarks/RESULTS.md)):\n\n"
        "* {batches} durable orders and cancels per second in batches, over three minutes; {alone} on a single node.\n"
        "* {singles} per second as single requests on 50 sockets, with eight in flight on each.\n"
        "* {latency} ms median latency for one order at a time.\n"
    ),
    "README.zh.md": (
        "三个节点和 Python 客户端同在一台机器上（{machine}，[全部结果](benchmarks/RESULTS.md)）：\n\n"
        "* 批量下单和撤单每秒持久化 {batches} 笔，持续三分钟；单节点每秒 {alone} 笔。\n"
        "* 50 个连接逐笔发送，每个连接最多 8 笔在途，每秒 {singles} 笔。\n"
        "* 一次只发一笔委托时，延迟中位数为 {latency} 毫秒。\n"
    ),
}
_BESIDE_ETCD: Final = {  # the arguments are the ratios of BESIDE_ETCD
    "README.md": (
        "Through raw sockets, three nodes take {0} times as many single orders per second as three etcd nodes take "
        "puts, and one order at a time takes {2} times as long as a put. The outage after the leader is killed is {4} "
        "times etcd's.\n\n"
    ),
    "README.zh.md": (
        "使用原始套接字时，三个节点每秒处理的逐笔委托是三节点 etcd 写入量的 {0} 倍。"
        "一次只发一笔时，耗时是 etcd 写入的 {2} 倍；主节点被强制终止后，中断时间是 etcd 的 {4} 倍。\n\n"
    ),
}
_ALL: Final = ("", "measured", "compared with")
_MINUTES: Final = (1, 2, 5, 10, 20, 30, 40, 50, 60)
_HOUR: Final = "Three nodes get batches of 100. Memory includes a node's child processes."
_USERS: Final = (
    "Each user has a socket without TLS, sends single orders at random times, and subscribes to the one order book. "
    "etcd gets puts of one key that all its connections watch. It owes each watcher every change, while qaexchange "
    "[merges changes under load](../docs/sizing.md#market-data). The chart lacks a point where most requests failed."
)
_WHOLE_MARKET: Final = (
    "Every live contract ticks twice a second, all at the same moment. The source and three nodes share the cores, "
    "which [lengthens the delay](README.md#where-the-time-goes). A hold is the longest time for which one kind of work "
    "keeps a node from its heartbeats, on an exchange with five years of contracts and a contest of 1,000 entrants."
)
_RELEASE: Final = re.compile(r"\d+\.\d+\.\d+")  # comparisons with releases stay in the saved runs
_DISTANCE: Final = "Proxies add these round trips between the nodes. Both systems have the shipped timeouts."
_WORKERS: Final = "CPU time of one node's matching thread per request or book change."
_BARS: Final = (
    "CPU time without a compiled build, so less is better. The minute bars are four months of rebar, the daily ones "
    "six years of an index future, and the ten years are random daily bars of twelve months of a product at a time. "
    "Each contract of a portfolio has those minute bars, begun at another point."
)
_ETCD: Final = (
    "Three durable nodes each, loaded through raw sockets. qaexchange checks risk, matches and clears each order; etcd "
    "stores the same bytes with a gRPC put. Both have the same election timeouts. For the outage, etcd's writers try "
    "another node after 50 ms."
)
_CLAIMS: Final = (
    "The Rust system that this project follows publishes these targets for a 16-core Ryzen 9 5950X. We could not build "
    "it, so they are its claims and not our measurements, and its workloads may differ. It also claims a failover in "
    "under 0.5 s; ours is in the first table."
)


def _capital(text: str) -> str:
    return text if text.startswith(("qaexchange", "etcd")) else text[:1].upper() + text[1:]


def _value(figure: Figure) -> str:
    return f"{number(figure.value)} {'per s' if figure.unit in ('1/s', 'requests/s') else figure.unit}".strip()


def _ratio(ours: float, theirs: float) -> str:
    return f"{ours / theirs:.2f}" if theirs else ""


def _section(title: str, rows: Iterable[Sequence[str]], head: Sequence[str], text: str = "") -> list[str]:
    found = list(rows)
    return [f"## {title}", *filter(None, [text]), _table(head, found)] if found else []


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join(f"| {' | '.join(cell.replace('|', '/') for cell in line)} |" for line in lines)
