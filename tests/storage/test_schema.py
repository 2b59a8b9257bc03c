"""History tables: versions, keys and codes."""

from __future__ import annotations

import msgspec
import pytest

from node.exchange import types
from storage import history, keys
from storage.schema import Access, Column, Kind, Table, UnreadableRow

OLD = Table("things", 9, Access.MARKET, (Column("name", Kind.TEXT),), key=("name",))
NEW = Table(
    "things", 9, Access.MARKET,
    (Column("name", Kind.TEXT), Column("size", Kind.INT, since=2, default=7)), key=("name",), version=2,
)  # fmt: skip
COMMON = (20261123, 5, 0, 1_000)


def test_an_older_row_gets_defaults_for_added_columns() -> None:
    assert NEW.decode(OLD.encode((*COMMON, "a"))) == [[*COMMON, "a", 7]]
    assert NEW.decode(NEW.encode((*COMMON, "a", 3))) == [[*COMMON, "a", 3]]


def test_a_value_may_hold_several_rows() -> None:
    rows = [(1, *COMMON, "a"), (2, *COMMON, "b", 3)]
    assert NEW.decode(msgspec.msgpack.encode(rows)) == [[*COMMON, "a", 7], [*COMMON, "b", 3]]


def test_a_row_of_a_newer_version_is_refused_and_names_the_table() -> None:
    with pytest.raises(UnreadableRow, match=r"table things: cannot read a row of schema version 2; .* up to 1"):
        OLD.decode(NEW.encode((*COMMON, "a", 3)))


@pytest.mark.parametrize(
    "value", [b"", b"\xc1", msgspec.msgpack.encode(()), msgspec.msgpack.encode((1, 2, 3)), b"\x92\x90\x01"]
)
def test_invalid_row_bytes_are_rejected(value: bytes) -> None:
    with pytest.raises(UnreadableRow, match="table things"):
        OLD.decode(value)


def test_keys_start_with_the_prefix_of_their_day_and_name() -> None:
    klines = history.KLINES.prefix(20261123, "SHFE.cu2701", 60)
    assert klines.startswith(history.KLINES.prefix(20261123, "SHFE.cu2701"))
    assert history.KLINES.prefix(20261123, "SHFE.cu27") < klines < keys.after(history.KLINES.prefix(20261123))
    assert klines < history.KLINES.prefix(20261124)


def test_numbers_and_names_of_tables_are_unique_and_their_keys_are_columns() -> None:
    tables = history.TABLES
    assert len({table.number for table in tables}) == len({table.name for table in tables}) == len(tables)
    for table in tables:
        assert len(set(table.names)) == len(table.names)
        assert (table.access is Access.ACCOUNT) == ("account_id" in table.names)


@pytest.mark.parametrize(
    ("codes", "kind"),
    [
        (history.DIRECTION, types.Direction), (history.OFFSET, types.Offset), (history.PRICE_TYPE, types.PriceType),
        (history.TIME_CONDITION, types.TimeCondition), (history.VOLUME_CONDITION, types.VolumeCondition),
        (history.ORDER_SOURCE, types.OrderSource), (history.CANCEL_REASON, types.CancelReason),
        (history.FUNDS_KIND, types.FundsKind), (history.ANNOUNCEMENT_KIND, types.AnnouncementKind),
        (history.ANNOUNCEMENT_PRIORITY, types.AnnouncementPriority),
        ({k: v for k, v in history.ORDER_STATE.items() if v != "REJECTED"}, types.OrderState),
    ],
)  # fmt: skip
def test_codes_match_the_exchange_enums(codes: dict[int, str], kind: type) -> None:
    """`storage` may not import the exchange, so this test keeps the two in sync."""
    names = {int(member): member.name for member in kind}  # type: ignore[attr-defined]
    if kind is types.Offset:
        del names[types.Offset.CLOSEANY]  # only conditional orders use it, and they trigger a CLOSE
    if kind is types.OrderSource:
        names[3] = "EXPIRY"  # only in the history: the fill that closes an expired position has no order
    assert codes == names
