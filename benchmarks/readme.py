"""The section on performance in the project's READMEs, in English and Chinese."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from benchmarks import catalogue, repeats
from benchmarks.catalogue import Row
from benchmarks.markdown import hardware, table
from benchmarks.report import Figure, rounded
from benchmarks.run import Run

SECTION: Final = re.compile(r"(?<=<!-- begin performance -->\n).*?(?=<!-- end performance -->)", re.DOTALL)
Find = Callable[[str, str], Figure | None]  # (benchmark, name of a figure) -> that figure, if it was measured


class Language(NamedTuple):
    introduction: str
    ratio: str
    labels: Sequence[str]  # one for each row of `catalogue.IN_README`
    not_measured: str
    slow_clients: str


ENGLISH: Final = Language(
    introduction=(
        "Three nodes and their clients share {hardware}. qaexchange matches each order, and syncs it to the disks of a "
        "majority. etcd, the Raft key-value store, stores the same bytes. Brackets hold the lowest and the highest run."
    ),
    ratio="ratio",
    labels=(
        "Requests per second, not batched, 48 in flight",
        "Requests per second, in batches of 100",
        "One request at a time, median latency",
        "One request at a time, p99 latency",
        "Outage when the leader is killed",
        "Outage when the leader is paused",
        "Outage when the leader's disk hangs",
    ),
    not_measured="not measured",
    slow_clients=(
        "The outage that a program sees also [depends on its client](docs/failover.md#outages-by-client). When the "
        "leader is paused, the outage lasts {ours} s for our Python WebSocket client, {quickfix} s for an unmodified "
        "QuickFIX engine, and {tqsdk} s for TqSdk through the proxy on port 8100."
    ),
)
CHINESE: Final = Language(
    introduction=(
        "三个节点和客户端共用一台 {cores} 核机器（{model}）。每笔委托都经过风控检查和撮合，并在多数节点上落盘。"
        "作为对照，基于 Raft 的键值存储 etcd 的集群存储同样的字节。括号内是各次测量的最低值和最高值。"
    ),
    ratio="比值",
    labels=(
        "每秒请求数（不分批，48 笔在途）",
        "每秒请求数（每批 100 笔）",
        "一次只发一笔，延迟中位数",
        "一次只发一笔，p99 延迟",
        "中断：主节点被强制终止",
        "中断：主节点被暂停",
        "中断：主节点磁盘卡住",
    ),
    not_measured="未测量",
    slow_clients=(
        "程序看到的中断时间还[取决于客户端](docs/failover.md#outages-by-client)：主节点被暂停时，"
        "我们的 Python WebSocket 客户端中断 {ours} 秒，原版 QuickFIX 为 {quickfix} 秒，"
        "经过 8100 端口代理的 TqSdk 为 {tqsdk} 秒。"
    ),
)


def sections(find: Find, runs: Mapping[str, Run]) -> dict[str, str]:
    """Return the section for each README by file name."""
    machine = runs["headline"].machine
    cores, _, model = machine.partition(" × ")
    texts = {}
    for file_name, language in (("README.md", ENGLISH), ("README.zh.md", CHINESE)):
        introduction = language.introduction.format(hardware=hardware(machine), cores=cores, model=model)
        paragraphs = [
            introduction,
            table(("", "qaexchange", "etcd", language.ratio), _beside_etcd(find, runs, language)),
            *_slow_clients(find, language),
        ]
        texts[file_name] = "\n\n".join(filter(None, paragraphs)) + "\n\n"
    return texts


def _slow_clients(find: Find, language: Language) -> list[str]:
    seconds = {}
    for key, name in (("ours", "Python socket, sending"), ("quickfix", "stock QuickFIX"), ("tqsdk", "stock TqSdk.*")):
        figure = find("outages", name)
        if figure is None:
            return []
        seconds[key] = rounded(figure.value)
    return [language.slow_clients.format(**seconds)]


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
        return rounded(figure.value)
    return f"{rounded(figure.value)} {figure.unit}"
