"""Reports the settings that differ between nodes, although users would notice that at the next change of leader.

Each node reads its own `cluster.toml`. If an edit misses one, registration may reopen as soon as that node leads. So
every node shows a checksum of each such setting in its status, and the leader compares them. A difference is only a
notice at first, because every rolling restart with a new setting causes one.

The status is public, and a checksum does not hide a value that can be guessed. Never add a secret or a path.
"""

from __future__ import annotations

import time
import zlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec
import trio

from api.base.ports import MemberRules
from api.context.monitoring.problems import report
from consensus.loop.ticks import next_tick
from node.backup.stores import S3, fingerprint
from node.host.config.loader import ClusterConfig
from node.host.config.schema import BackupConfig
from qaexchange.bodies.admin.cluster import Problem

POLL_S: Final = 15.0
WARN_AFTER_S: Final = 1_800.0
ANSWER_VALID_S: Final = 60.0  # so that one slow response does not start the wait for the warning again
_BUCKET: Final = "backup.bucket"
_KEYS: Final = (
    "api.token_hours",
    "api.login_days",
    "api.idle_minutes",
    "api.second_factor",
    "api.password_cost",
    "api.refuse_common_passwords",
    "api.password_for_keys",
    "api.open_registration",
    "api.public_market_data",
    "api.public_fund_metrics",
    "accounts.self_service_funding",
    "market.settle_at",
    "market.published_holidays",
    "history.keep_days",
    "history.archive_days",
    "history.archive_days_by_table",
)


def checksums(config: ClusterConfig, backup: BackupConfig, created_at_level: int) -> dict[str, str]:
    """Return a checksum of each setting that must agree and has an effect on this node.

    `config` is as the node read it at its start, and `backup` as it was last reloaded. Other releases compare these
    checksums with theirs, so the encoding of a key's value must never change.
    """
    values = {key: attrgetter(key)(config) for key in _KEYS}
    values["accounts.banks"] = sorted((bank.id, bank.name) for bank in config.accounts.banks)
    values["market.holidays"] = sorted(set(config.market.holidays))
    if created_at_level:
        values["history.new_exchange_tick_days"] = config.history.new_exchange_tick_days
    values["backup.to"] = bool(backup.to)
    if backup.to:
        values[_BUCKET] = fingerprint(backup) if backup.to.startswith(S3) else ""  # directories may differ on purpose
        values["backup.keep_last"] = backup.keep_last
        values["backup.keep_days"] = backup.keep_days
        values["backup.keep_log_days"] = backup.keep_log_days
    return {key: f"{zlib.crc32(msgspec.json.encode(value, order='sorted')):08x}" for key, value in values.items()}


def unloaded_edits(node: str, running: Mapping[str, str], in_file: Mapping[str, str]) -> list[str]:
    """Describe each setting whose checksum in the node's `cluster.toml` is no longer the one that it runs with."""
    return [
        f"{_shown(key)} has changed in cluster.toml, but {node} uses the old value until you restart it"
        for key in running
        if running[key] != in_file[key]
    ]


def _shown(key: str) -> str:
    if key == _BUCKET:
        return "the bucket in `[backup] to` and `endpoint`"
    table, _, name = key.partition(".")
    return f"`[{table}] {name}`"


class _Answer(NamedTuple):
    checksums: Mapping[str, str]
    at_s: float


class SettingsCheck:
    """The task with which the leader compares the members' settings."""

    def __init__(
        self,
        node: str,
        own: Callable[[], Mapping[str, str]],
        ask_others: Callable[[], Awaitable[Sequence[MemberRules]]],
        leads: Callable[[], bool],
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._node = node
        self._own = own
        self._ask_others = ask_others
        self._leads = leads
        self._now_s = now_s
        self._answers: dict[str, _Answer] = {}  # by node
        self._groups: dict[str, list[list[str]]] = {}  # for each key that differs, the nodes that agree with each other
        self._since_s: dict[str, float] = {}  # has the same keys

    async def run(self) -> None:
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            await self.check()

    async def check(self) -> None:
        others = await self._ask_others() if self._leads() else []
        now_s = self._now_s()
        answers = {self._node: _Answer(self._own(), now_s)}
        for member in others:
            last = self._answers.get(member.name)
            if member.settings is not None:
                answers[member.name] = _Answer(member.settings, now_s)
            elif last is not None and now_s - last.at_s < ANSWER_VALID_S:
                answers[member.name] = last
        self._answers = answers
        self._groups = _differences(answers)
        self._since_s = {key: self._since_s.get(key, now_s) for key in self._groups}

    def problems(self) -> Iterator[Problem]:
        if not self._leads():
            return
        for key, groups in self._groups.items():
            nodes = ", another on ".join(" and ".join(group) for group in groups)
            text = (
                f"the nodes' settings differ: {_shown(key)} has one value on {nodes}; see "
                "docs/operating.md#change-a-setting"
            )
            is_lasting = self._now_s() - self._since_s[key] >= WARN_AFTER_S
            yield from report("settings_differ" if is_lasting else "settings_changing", text)


def _differences(answers: Mapping[str, _Answer]) -> dict[str, list[list[str]]]:
    """Group the nodes by their value, for each key that has several. A node that does not send a key is left out."""
    nodes: dict[str, dict[str, list[str]]] = defaultdict(dict)
    for name in sorted(answers):
        for key, checksum in answers[name].checksums.items():
            nodes[key].setdefault(checksum, []).append(name)
    return {key: list(by_value.values()) for key, by_value in nodes.items() if len(by_value) > 1}
