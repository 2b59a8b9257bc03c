"""The section on performance in the project's READMEs, in English and Chinese."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, NamedTuple

from benchmarks import catalogue, newer
from benchmarks.catalogue import Row
from benchmarks.markdown import ratio, table
from benchmarks.report import Figure, number

SECTION: Final = re.compile(r"(?<=<!-- begin performance -->\n).*?(?=<!-- end performance -->)", re.DOTALL)
Find = Callable[[str, str], Figure | None]  # (benchmark, name of a figure) -> that figure, if it was measured


class Language(NamedTuple):
    introduction: str
    ratio: str
    labels: Sequence[str]  # one for each row of `catalogue.IN_README`
    not_measured: str
    missed: str  # follows a figure that misses its goal
    missed_ratio: str  # the same, if the goal is a multiple of etcd's figure
    headline: str
    older: str  # names the release that was measured
    newer: str  # labels a newer measurement of the row above


_HEADLINE_FIGURES: Final = {
    "batches": "batches of 100",
    "alone": "batches of 100 on one node alone",
    "singles": "single orders on 50 sockets",
}
_LANGUAGES: Final = {
    "README.md": Language(
        introduction="Three durable nodes take single orders, and three etcd nodes take puts. Times are medians:",
        ratio="ratio",
        labels=(
            "Requests per second",
            "One request at a time",
            "The same, with 100 ms round trips between the nodes",
            "Outage when the leader is killed",
            "Outage when it is paused",
            "Outage when its disk hangs",
        ),
        not_measured="not measured",
        missed=" (misses the goal of {goal})",
        missed_ratio=" (misses the goal of {ratio} times etcd's)",
        older="These figures are from release {measured}, except for the rows that name {release}.",
        newer="The same [in {release}](benchmarks/README.md#failovers)",
        headline=(
            "With three nodes and the Python client on one machine, {machine} "
            "([all results](benchmarks/RESULTS.md)):\n\n"
            "* {batches} durable orders and cancels per second in batches, over three minutes; "
            "{alone} on a single node.\n"
            "* {singles} per second as single requests on 50 sockets, with eight in flight on each.\n"
        ),
    ),
    "README.zh.md": Language(
        introduction="三个持久化节点处理逐笔委托，三个 etcd 节点处理写入。时间均为中位数：",
        ratio="比值",
        labels=(
            "每秒请求数",
            "一次只发一笔",
            "同上，节点间往返 100 毫秒",
            "主节点被强制终止后的中断",
            "主节点被暂停后的中断",
            "主节点磁盘卡住后的中断",
        ),
        not_measured="未测量",
        missed="（未达到目标 {goal}）",
        missed_ratio="（目标为 etcd 的 {ratio} 倍，未达到）",
        older="除注明 {release} 的行以外，本节数据均测自 {measured} 版。",
        newer="同上，[{release} 版](benchmarks/README.md#failovers)",
        headline=(
            "三个节点和 Python 客户端同在一台机器上（{machine}，[全部结果](benchmarks/RESULTS.md)）：\n\n"
            "* 批量下单和撤单每秒持久化 {batches} 笔，持续三分钟；单节点每秒 {alone} 笔。\n"
            "* 50 个连接逐笔发送，每个连接最多 8 笔在途，每秒 {singles} 笔。\n"
        ),
    ),
}


def sections(find: Find, machine: str, older: Collection[str]) -> dict[str, str]:
    """Return the section for each README by file name, or nothing if a headline figure was not measured.

    `older` names the benchmarks whose saved runs precede the changes in `benchmarks.newer`.
    """
    values = {}
    for key, name in _HEADLINE_FIGURES.items():
        figure = find("headline", name)
        if figure is None:
            return {}
        values[key] = number(figure.value)
    texts = {}
    for file_name, language in _LANGUAGES.items():
        beside_etcd = table(("", "qaexchange", "etcd", language.ratio), _beside_etcd(find, language, older))
        headline = language.headline.format(machine=machine, **values)
        paragraphs = [language.introduction, beside_etcd, headline]
        if older:
            paragraphs.insert(0, language.older.format(measured=newer.MEASURED_RELEASE, release=newer.RELEASE))
        texts[file_name] = "\n\n".join(paragraphs)
    return texts


def _beside_etcd(find: Find, language: Language, older: Collection[str]) -> Iterator[Sequence[str]]:
    """Yield every row, also without a measurement, so that the table cannot show only our wins."""
    for label, row in zip(language.labels, catalogue.IN_README, strict=True):
        yield label, *(_cells(find, row, language) or (language.not_measured, "", ""))
        if row.benchmark in older and row in newer.OUTAGES:
            yield language.newer.format(release=newer.RELEASE), *newer.OUTAGES[row]


def _cells(find: Find, row: Row, language: Language) -> Sequence[str]:
    ours = find(row.benchmark, row.figure)
    theirs = find(row.benchmark, row.beside)
    if ours is None or theirs is None:
        return ()
    unit = "" if row is catalogue.RATE else f" {ours.unit}"
    own = number(ours.value) + unit
    if ours.misses_goal and ours.goal_as_ratio_to_etcd is not None:
        own += language.missed_ratio.format(ratio=number(ours.goal_as_ratio_to_etcd))
    elif ours.misses_goal and ours.gate is not None:
        own += language.missed.format(goal=number(ours.gate))
    return own, number(theirs.value) + unit, ratio(ours, theirs)
