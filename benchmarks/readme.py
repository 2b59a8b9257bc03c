"""The section on performance in the project's READMEs, in English and Chinese."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from benchmarks import catalogue, repeats
from benchmarks.catalogue import Row
from benchmarks.markdown import table
from benchmarks.report import Figure, number
from benchmarks.run import Run

SECTION: Final = re.compile(r"(?<=<!-- begin performance -->\n).*?(?=<!-- end performance -->)", re.DOTALL)
Find = Callable[[str, str], Figure | None]  # (benchmark, name of a figure) -> that figure, if it was measured


class Language(NamedTuple):
    introduction: str
    repeated: str
    ratio: str
    labels: Sequence[str]  # one for each row of `catalogue.IN_README`
    not_measured: str
    slow_clients: str


ENGLISH: Final = Language(
    introduction=(
        "Three nodes and their clients share one machine, {machine}. Each order is checked, matched and synced on a "
        "majority; etcd stores the same bytes. Times are medians."
    ),
    repeated=" A figure with a range is the median of {count} runs, at least half an hour apart.",
    ratio="ratio",
    labels=(
        "Single requests per second",
        "In batches of 100",
        "One request at a time",
        "Outage: leader killed",
        "Outage: leader paused",
        "Outage: its disk hangs",
    ),
    not_measured="not measured",
    slow_clients=(
        "A power cut is like a pause. [Each client](docs/failover.md#outages-by-client) then needs its own time to "
        "resume: our Python socket {ours} s, stock QuickFIX {quickfix} s, and stock TqSdk {tqsdk} s."
    ),
)
CHINESE: Final = Language(
    introduction=(
        "三个节点和客户端共用一台机器（{machine}）。每笔委托都经过风控检查和撮合，并在多数节点上落盘；"
        "etcd 存储同样的字节。时间均为中位数。"
    ),
    repeated="带范围的数字是 {count} 次测量的中位数，各次至少相隔半小时。",
    ratio="比值",
    labels=(
        "每秒逐笔请求数",
        "每批 100 笔时",
        "一次只发一笔",
        "中断：主节点被强制终止",
        "中断：主节点被暂停",
        "中断：主节点磁盘卡住",
    ),
    not_measured="未测量",
    slow_clients=(
        "机器断电相当于暂停。此后[各客户端](docs/failover.md#outages-by-client)恢复所需的时间不同："
        "我们的 Python socket 为 {ours} 秒，原版 QuickFIX 为 {quickfix} 秒，原版 TqSdk 为 {tqsdk} 秒。"
    ),
)


def sections(find: Find, runs: Mapping[str, Run]) -> dict[str, str]:
    """Return the section for each README by file name."""
    texts = {}
    for file_name, language in (("README.md", ENGLISH), ("README.zh.md", CHINESE)):
        paragraphs = [
            language.introduction.format(machine=runs["headline"].machine) + about_repeats(runs, language),
            table(("", "qaexchange", "etcd", language.ratio), _beside_etcd(find, runs, language)),
            *_slow_clients(find, language),
        ]
        texts[file_name] = "\n\n".join(paragraphs) + "\n\n"
    return texts


def _slow_clients(find: Find, language: Language) -> list[str]:
    seconds = {}
    for key, name in (("ours", "Python socket, sending"), ("quickfix", "stock QuickFIX"), ("tqsdk", "stock TqSdk.*")):
        figure = find("outages", name)
        if figure is None:
            return []
        seconds[key] = f"{figure.value:.2g}"
    return [language.slow_clients.format(**seconds)]


def about_repeats(runs: Mapping[str, Run], language: Language) -> str:
    """Return the sentence that explains the ranges, if there are any."""
    counts = sorted({len(run.all_runs) for run in runs.values() if run.earlier})
    if not counts:
        return ""
    return language.repeated.format(count="\N{EN DASH}".join(map(str, counts)))


def _beside_etcd(find: Find, runs: Mapping[str, Run], language: Language) -> Iterator[Sequence[str]]:
    """Yield every row, also without a measurement, so that the table cannot show only our wins."""
    for label, row in zip(language.labels, catalogue.IN_README, strict=True):
        ours = find(row.benchmark, row.figure)
        theirs = find(row.benchmark, row.beside)
        if ours is None:
            yield label, language.not_measured, "", ""
        elif row == catalogue.BATCHES:
            yield label, repeats.spread(runs[row.benchmark], ours), "", ""
        else:
            yield label, _amount(row, ours), _amount(row, theirs), repeats.ratio(runs[row.benchmark], row)


def _amount(row: Row, figure: Figure | None) -> str:
    if figure is None:
        return ""
    if row == catalogue.RATE:  # the label has the unit
        return number(figure.value)
    return f"{number(figure.value)} {figure.unit}"
