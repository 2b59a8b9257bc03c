"""Defines which sections and columns a snapshot has at each rules level (version of the trading rules).

A snapshot has only the sections and columns of its level. At level 1 its bytes are those of the first release, so older
nodes in a mixed cluster can read it and a downgrade works. Reading an older snapshot fills in the defaults below.

To add an attribute to the state, name it in `snapshot_layouts`, give its section the column, and list it here with the
unreleased level. A released column keeps its name, meaning and position.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from node.exchange.levels.rules import LEVELS
from node.exchange.snapshots.rows.section import Section
from node.exchange.snapshots.snapshot_sections import SECTIONS


class Since(NamedTuple):
    """The rules level that added a section or column to snapshots, and the default value to use when reading older
    snapshots.
    """

    level: int
    default: Any = None


SECTIONS_SINCE: Final[Mapping[str, int]] = {
    "rules": 2,
    **dict.fromkeys(("fund", "former", "closing", "keepers", "places", "logins", "keys"), 4),
    **dict.fromkeys(("contest_totals", "contests", "contest_results", "entrants", "retired", "contest_cleanup"), 7),
    "factors": 5,
    **dict.fromkeys(("debtors", "spared"), 6),
    "rolls": 7,
    "schedules": 8,
    **dict.fromkeys(("contest_tapes", "equity_curves", "equity_samples", "entrant_flows"), 8),
    "lots": 8,
    "imports": 7,
    **dict.fromkeys(("market", "playback", "played", "market_orders"), 7),
    **dict.fromkeys(("generator", "generator_profiles", "scenarios"), 7),
    **dict.fromkeys(("key_sequences", "packed_results"), 7),
    **dict.fromkeys(("starved", "stop_retries"), 8),
    "private_books": 9,
    "product_changes": 10,
    "active_logins": 13,
    "lots_ahead": 13,
    "cashiers": 15,
    "administrator_keys": 16,
    "account_rules": 16,
    **dict.fromkeys(("switch", "halted_accounts"), 15),
    "restored_freezes": 15,
    "unmatched": 15,
    **dict.fromkeys(("change", "changed_instruments", "corrected_accounts"), 15),
}
COLUMNS_SINCE: Final[Mapping[tuple[str, str], Since]] = {  # by section and column
    ("state", "account_count"): Since(4, 0),  # derived from the account ids at earlier levels
    ("state", "busted"): Since(7, []),
    ("state", "busted_day"): Since(7, 0),
    ("state", "created_at_level"): Since(8, 0),
    ("state", "idle_before_s"): Since(13, 0),
    ("instruments", "band_rate"): Since(4, 0),
    ("instruments", "is_halted"): Since(15, False),
    ("instruments", "sampled_ticks"): Since(15, 0),
    ("instruments", "settled_margins"): Since(15, []),
    ("accounts", "retired"): Since(7, False),
    ("accounts", "has_all_orders"): Since(8, False),
    ("products", "nets_orders"): Since(8, False),
    ("products", "settled"): Since(15, []),
    **{("products", name): Since(8, 0) for name in ("long_orders", "short_orders", "reserved")},
    **{("positions", name): Since(8, 0) for name in ("messages", "traded_orders")},
    ("imports", "removal_count"): Since(8, 0),
    ("imports", "removals"): Since(8, []),
    ("accounts", "debt"): Since(4, 0),
    ("accounts", "withheld"): Since(4, 0),
    ("users", "registration_print"): Since(4, 0),
    ("users", "password_given"): Since(5, False),
    ("users", "reset_digest"): Since(5, ""),
    ("users", "reset_until_ns"): Since(5, 0),
    ("logins", "new_place"): Since(5, False),
    ("keys", "roles"): Since(15, 0),
    **{("keys", name): Since(15, "") for name in ("issued_by", "issuer_key_id")},
    ("users", "is_stopped"): Since(15, False),
    ("users", "is_issuer"): Since(16, False),
    ("users", "made_admin_by"): Since(16, ""),
    ("keys", "suspension"): Since(16, 0),
    ("instruments", "matching_ticks"): Since(6, 0),
    ("instruments", "ending"): Since(6, 0),
    ("instruments", "settlement_source"): Since(7, 0),
    **{("instruments", f"settled_{name}"): Since(7, 0) for name in ("day", "ns", "lower_units", "upper_units")},
    **{("instruments", name): Since(8, 0) for name in ("settled_from_units", "delisted_day", "market_volume")},
    ("instruments", "settled_benchmark"): Since(8, ""),
    **{("conditionals", name): Since(7, 0) for name in ("bracket_id", "entry_order_id", "misses")},
    **{("conditionals", name): Since(8, False) for name in ("cancel_resting_closes", "close_today_first", "closing")},
    **{("conditionals", name): Since(8, 0) for name in ("queued_order_id", "queued_filled")},
    **{("conditionals", name): Since(9, 0) for name in ("ordered_volume", "closed_volume", "trigger_trade_id")},
    **{("instruments", name): Since(8, False) for name in ("contested", "has_source")},
    **{("played", name): Since(8, 0) for name in ("bid_ticks", "ask_ticks", "mark_ticks", "day_volume")},
    **{("played", name): Since(8, 0) for name in ("day_turnover_ticks", "hour_volume", "hour_turnover_ticks")},
    **{("contests", name): Since(8, False) for name in ("has_market", "provisional")},
    ("instruments", "private_fills"): Since(9, False),
    **{("played", name): Since(9, []) for name in ("bid_quotes", "ask_quotes")},
    **{("played", name): Since(10, False) for name in ("is_quoting", "is_live", "is_generated_day")},
    ("played", "missed_volume"): Since(10, 0),
    ("played", "missed_prices"): Since(10, []),
    **{("played", name): Since(12, 0) for name in ("low_ticks", "high_ticks")},
    ("market", "has_real_prices"): Since(12, False),
    ("contests", "shares_book"): Since(9, False),
    ("contests", "halts_market"): Since(13, False),
    ("contests", "finished_day"): Since(8, 0),
    ("contests", "unopened"): Since(8, []),
    **{("entrants", name): Since(8, "") for name in ("group", "disqualified")},
    **{("entrants", name): Since(8, 0) for name in ("adjustments", "adjusted_units")},
    **{(section, "is_carried_over"): Since(14, False) for section in ("liquidating", "liquidated")},
    **{(section, "is_for_loss"): Since(16, False) for section in ("liquidating", "liquidated")},
    ("state", "expiry_count"): Since(7, 0),
    ("settlement", "closes"): Since(7, b""),
    **{(section, "kept_ns"): Since(6, 0) for section in ("user_requests", "account_requests", "client_orders")},
}


class Part(NamedTuple):
    """A snapshot section in the format of one rules level (version of the trading rules). `kept` lists the columns that
    exist at that level, or is None if all do.
    """

    section: Section
    kept: tuple[int, ...] | None  # indexes of this level's columns in a full row
    added: tuple[tuple[int, Any], ...]  # ascending indexes of later columns, with their defaults

    @property
    def columns(self) -> list[str]:
        names = self.section.columns
        return list(names) if self.kept is None else [names[place] for place in self.kept]

    def cut(self, row: tuple[object, ...]) -> tuple[object, ...]:
        """Convert a snapshot row to an older format, by dropping the columns that were added later."""
        return row if self.kept is None else tuple(row[place] for place in self.kept)

    def complete(self, row: list[Any]) -> list[Any]:
        """Convert a snapshot row from an older format to the current one, using defaults for the columns that were
        added later.
        """
        for place, default in self.added:
            row.insert(place, default)
        return row


class Shape(NamedTuple):
    """The snapshot schema of one rules level (version of the trading rules): an ordered list of sections. Each row
    starts with a tag that gives the position of its section.
    """

    parts: tuple[Part, ...]
    schema: list[list[Any]]  # as written in the header: [section, [column, ...]]


def shape_of(
    level: int,
    sections: Sequence[Section] = SECTIONS,
    sections_since: Mapping[str, int] = SECTIONS_SINCE,
    columns_since: Mapping[tuple[str, str], Since] = COLUMNS_SINCE,
) -> Shape:
    """Return the sections and columns that snapshots have at a given rules level (version of the trading rules)."""
    parts = tuple(
        _part(section, level, columns_since) for section in sections if sections_since.get(section.name, 1) <= level
    )
    return Shape(parts, [[part.section.name, part.columns] for part in parts])


def _part(section: Section, level: int, columns_since: Mapping[tuple[str, str], Since]) -> Part:
    kept, added = [], []
    for place, column in enumerate(section.columns):
        since = columns_since.get((section.name, column))
        if since is None or since.level <= level:
            kept.append(place)
        else:
            added.append((place, since.default))
    return Part(section, tuple(kept) if added else None, tuple(added))


SHAPES: Final = {rules.level: shape_of(rules.level) for rules in LEVELS}
