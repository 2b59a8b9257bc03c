"""`qaexchange rewind`: show the exchange's state at a past log index. Read-only."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import msgspec

from api.base.schemas import encoding
from api.operations.responses import objects as render
from node.backup.archive import BackupError
from node.backup.rebuild import Rebuilt, rebuild
from node.backup.sources import open_source
from node.cli.options import RewindSection
from node.exchange.machine import Machine
from node.host.config.loader import load_config
from node.host.terminal.screen import console, print_json, say
from node.host.terminal.tables import Columns


def _accounts(machine: Machine) -> Iterator[dict[str, Any]]:
    return (render.account_body(account) for account in machine.accounts.values())


def _orders(machine: Machine) -> Iterator[dict[str, Any]]:
    return (msgspec.structs.asdict(render.order_body(order)) for order in machine.orders.values())


def _positions(machine: Machine) -> Iterator[dict[str, Any]]:
    for account in machine.accounts.values():
        for position in account.positions.values():
            yield render.position_body(account, position)


def _instruments(machine: Machine) -> Iterator[dict[str, Any]]:
    return (render.instrument_body(instrument) for instrument in machine.instruments.values())


_ROWS: Final[dict[RewindSection, Callable[[Machine], Iterator[dict[str, Any]]]]] = {
    RewindSection.ACCOUNTS: _accounts,
    RewindSection.ORDERS: _orders,
    RewindSection.POSITIONS: _positions,
    RewindSection.INSTRUMENTS: _instruments,
}
_COLUMNS: Final = {  # Table columns; JSON has all fields. Narrow terminals drop columns marked `??` first, then `?`.
    RewindSection.ACCOUNTS: "account_id user_id? balance available margin frozen_margin?? risk_ratio??",
    RewindSection.ORDERS: "order_id account_id?? instrument_id direction offset? price volume filled_volume? status",
    RewindSection.POSITIONS: "account_id instrument_id volume_long volume_short float_profit margin?",
    RewindSection.INSTRUMENTS: "instrument_id status phase? last_price pre_settlement? volume open_interest?",
}


def run(
    config_path: Path | None,
    *,
    to: int,
    source_path: Path | None,
    what: Sequence[RewindSection],
    account: str | None,
    as_json: bool,
) -> None:
    """Replay the Raft log of a backup or data directory up to index `to`, and print the exchange's state there.

    Raises ConfigError or BackupError.
    """
    source = open_source(source_path if source_path is not None else _some_node(config_path))
    rebuilt = rebuild(source, to)
    if account is not None and account not in rebuilt.machine.accounts:
        raise BackupError(f"--account {account}: no such account at entry {rebuilt.index}")
    shown = {kind: _chosen(_ROWS[kind](rebuilt.machine), account) for kind in what or list(RewindSection)}
    if as_json:
        head = {
            "cluster_id": source.cluster,
            "index": rebuilt.index,
            "term": rebuilt.term,
            "time_ns": rebuilt.time_ns,
            "trading_day": render.day(rebuilt.machine.trading_day),
            "state_hash": rebuilt.state_hash,
            "committed": rebuilt.index <= source.committed,
        }
        print_json(msgspec.json.format(encoding.encode({**head, **shown}), indent=2))
        return
    say(_headline(source.cluster, rebuilt))
    for kind, rows in shown.items():
        say(f"{kind}: {len(rows)}")
        if rows:
            console().print(_table(kind, rows))


def _chosen(rows: Iterator[dict[str, Any]], account: str | None) -> list[dict[str, Any]]:
    """Filter rows by account, if one is given. Rows without an account, such as instruments, are kept."""
    return [row for row in rows if account is None or row.get("account_id", account) == account]


def _some_node(config_path: Path | None) -> Path:
    """Return the data directory of the first configured node that has one on this machine."""
    config = load_config(config_path)
    for node in config.nodes:
        directory = config.node_dir(node.name)
        if directory.is_dir():
            return directory
    raise BackupError(f"{config.data_dir}: contains no node's data; name a backup or a data directory with --from")


def _headline(cluster: str, rebuilt: Rebuilt) -> str:
    when = datetime.fromtimestamp(rebuilt.time_ns // 10**9, UTC)
    return (
        f"{cluster} at entry {rebuilt.index} of term {rebuilt.term}, {when:%Y-%m-%d %H:%M:%S}Z, trading day "
        f"{render.day(rebuilt.machine.trading_day) or 'none'}, state hash {rebuilt.state_hash}"
    )


def _table(kind: RewindSection, rows: list[dict[str, Any]]) -> Columns:
    columns = _COLUMNS[kind].split()
    names = [column.rstrip("?") for column in columns]
    cells = [["–" if row[name] is None else str(row[name]) for name in names] for row in rows]
    right = [at for at, name in enumerate(names) if rows and isinstance(rows[0][name], int | Decimal)]
    spare = {at: column.count("?") for at, column in enumerate(columns) if "?" in column}
    return Columns(names, cells, right=right, spare=spare)
