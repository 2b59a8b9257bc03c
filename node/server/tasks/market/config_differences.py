"""Compares settings of `cluster.toml` with the exchange, which takes them only when it lists a contract.

`node.server.tasks.market.config_edits` decides which settings to compare, and for how long to warn about them.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Mapping
from datetime import date
from decimal import Decimal
from typing import Final, NamedTuple

from msgspec.structs import asdict, fields, replace

from api.operations.commands.admin import current_terms
from api.operations.responses.admin import term_value
from node.exchange.commands import Terms
from node.exchange.contracts.instruments import Instrument, Venue
from node.exchange.contracts.listing import ENDED
from node.exchange.contracts.product_changes import PRODUCT_TERMS, SESSIONS
from node.exchange.contracts.products import changes_of
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import RATE_SCALE
from node.host.config.loader import ClusterConfig
from node.prices.playback.contracts import terms_of
from node.recordings.model import Contract
from node.server.tasks.market.rollover import holidays_of
from node.terms.contracts import ContractsConfig
from node.terms.listings import ALWAYS, CHARGES, OTHER_PART, InstrumentConfig
from node.terms.whole_market import extended

Table = ContractsConfig | InstrumentConfig

BAND: Final = "price_band_rate"
LATER_MONTHS: Final = ""  # as a `Difference.instrument_id`: the change that is stored for the product
FIXED_KEYS: Final = frozenset(("pre_settlement", "product", "margin_rule"))  # no command changes them for a product
# A played contract takes these from its recording.
RECORDED_KEYS: Final = frozenset(
    (
        "pre_settlement", "name", "price_tick", "volume_multiple", "sessions", "limit_rate", "limit_up_rate",
        "limit_down_rate", "listing_day", "expiry_day", "last_trading_day", BAND,
    )
)  # fmt: skip
# The keys that decide other terms than their own. A rate or an amount replaces both values of the product table.
_TERMS_OF_KEY: Final[dict[str, tuple[str, ...]]] = {
    "limit_rate": ("limit_up_rate", "limit_down_rate"),
    "last_trading_day": ("expiry_day",),
    **{f"{charge}_{part}": (f"{charge}_rate", f"{charge}_amount") for charge in CHARGES for part in ("rate", "amount")},
}


class Difference(NamedTuple):
    """A term of a listed contract that does not follow a key of the file. An empty value means that it is not set."""

    instrument_id: str
    key: str
    term: str
    listed: str
    wanted: str

    @property
    def has_command(self) -> bool:
        return self.key not in FIXED_KEYS and bool(self.wanted)


def tables_by_name(config: ClusterConfig) -> dict[str, Table]:
    """Return the `[[contracts]]` tables by EXCHANGE.product, and the `[[instruments]]` tables by instrument id."""
    tables: dict[str, Table] = {f"{table.exchange}.{table.product}": table for table in config.contracts}
    tables.update({table.instrument_id: table for table in config.instruments})
    return tables


def written_values(table: Table) -> dict[str, str]:
    """Return the keys of a table that differ from their defaults, with their values as text."""
    return {one.name: _text(value) for one in fields(table) if (value := getattr(table, one.name)) != one.default}


def listed_contracts(machine: Machine, name: str) -> list[Instrument]:
    """Return the contracts that have not ended, for EXCHANGE.product or an instrument id."""
    found = machine.instruments.values()
    return [one for one in found if name in (one.product_key, one.instrument_id) and one.status not in ENDED]


def wanted_terms(config: ClusterConfig, machine: Machine, table: Table, today: date) -> dict[str, Terms]:
    """Return the terms with which a new exchange would list the table's contracts today, by instrument id."""
    if machine.playback.recorded_time:
        return {
            one.instrument_id: terms_of(
                Contract(one.instrument_id, table.product, one.terms.tick_units, one.terms.volume_multiple),
                one.pre_settlement_ticks,
                [*config.instruments, *config.contracts],
            )
            for one in listed_contracts(machine, f"{table.exchange}.{table.product}")
        }
    if isinstance(table, InstrumentConfig):
        return {table.instrument_id: table.command()}
    if config.products.applies_to(machine):
        table = extended(config.contracts, config.products)[config.contracts.index(table)]
    calendar = machine.calendars.get(table.calendar)
    months = map(table.instrument, table.traded(today, config.holidays if calendar is None else holidays_of(calendar)))
    own_tables = {one.instrument_id for one in config.instruments}
    return {month.instrument_id: month.command() for month in months if month.instrument_id not in own_tables}


def product_table(config: ClusterConfig, machine: Machine, product_id: str) -> ContractsConfig | None:
    """Return the table from which the exchange lists the months of EXCHANGE.product, or None if it lists none."""
    if machine.playback.recorded_time:
        return None
    tables = extended(config.contracts, config.products) if config.products.applies_to(machine) else config.contracts
    return next((table for table in tables if f"{table.exchange}.{table.product}" == product_id), None)


def product_terms(config: ClusterConfig, machine: Machine, product_id: str, today: date) -> Terms | None:
    """Return the terms that the file gives the new months of EXCHANGE.product, or None if it lists none."""
    table = product_table(config, machine, product_id)
    if table is None:
        return None
    *_, last_month = table.traded(today, config.holidays)
    return table.instrument(last_month).command()


def stored_values(machine: Machine, name: str) -> dict[str, str]:
    """Return the terms that administrators have set for EXCHANGE.product, as text. Its later months inherit them."""
    months = [month for month in listed_contracts(machine, name) if month.product_key == name]
    if not months:
        return {}
    stored = changes_of(months[0])
    values = {term: _text(term_value(term, value)) for term, value in stored.terms}
    if stored.sessions:
        values[SESSIONS] = stored.sessions
    return values


def overridden(stored: Mapping[str, str], terms: Terms, keys: Collection[str]) -> Iterator[Difference]:
    """Yield the terms behind `keys` that later months would take from a product's `stored` values, not from `terms`."""
    wanted = _values(terms, band_rate=0)
    for key in sorted(keys):
        for term in _TERMS_OF_KEY.get(key, (key,)):
            if term in stored and stored[term] != wanted[term]:
                yield Difference(LATER_MONTHS, key, term, stored[term], wanted[term])


def differences(instrument: Instrument, table: Table, terms: Terms, keys: Collection[str]) -> Iterator[Difference]:
    """Yield the terms behind `keys` in which a contract differs from `terms`, which come from its table."""
    band = table.band() if isinstance(table, InstrumentConfig) else None
    wanted, listed = _values(terms, band.rate if band else 0), listed_values(instrument)
    in_force = _values(instrument.terms, instrument.band_rate)
    for key in sorted(keys):
        for term in _TERMS_OF_KEY.get(key, (key,)):
            if wanted.get(term) not in (listed.get(term), in_force.get(term)):
                yield Difference(instrument.instrument_id, key, term, listed.get(term, ""), wanted.get(term, ""))


def listed_values(instrument: Instrument) -> dict[str, str]:
    """Return a contract's terms as text, without the changes that its schedule has made."""
    ordinary = {} if instrument.schedule is None else asdict(instrument.schedule.ordinary)
    return _values(replace(instrument.terms, **ordinary), instrument.band_rate)


def warning(name: str, found: Collection[Difference], wanted: Terms | None, *, whole_product: bool = False) -> str:
    """Return the warning about one table, with the commands that apply its edits.

    With `whole_product`, one command sets all terms that a product has, so that later months follow too. Otherwise each
    month has its own command, and a value that is stored for the product is reset. `wanted` has the table's margins and
    fees, if it lists a contract.
    """
    keys = sorted({one.key for one in found})
    changes: dict[str, dict[str, str]] = {}
    resets: dict[str, str] = {}
    for difference in found:
        if whole_product and difference.term in (*PRODUCT_TERMS, SESSIONS):
            changes.setdefault(name, {})[difference.term] = difference.wanted
        elif difference.instrument_id == LATER_MONTHS:
            resets[difference.term] = f"--reset {difference.term}"
        else:
            changes.setdefault(difference.instrument_id, {})[difference.term] = difference.wanted
    if wanted is not None:
        for terms in changes.values():
            _add_other_parts(terms, wanted)
    commands = [command for instrument_id, terms in changes.items() for command in _commands(instrument_id, terms)]
    if resets:
        commands.append(f"qaexchange market modify {name} {' '.join(resets.values())} --as admin")
    problem = "listed contracts keep their terms"
    if all(difference.instrument_id == LATER_MONTHS for difference in found):
        problem = "later months inherit an administrator's change instead"
    when = " (a new tick or multiplier needs a contract without positions or trades today)"
    return (
        f"cluster.toml changes {', '.join(keys)} of {name}, but {problem}. To apply the change"
        f"{when if {'price_tick', 'volume_multiple'} & set(keys) else ''}, run `{' && '.join(commands)}`"
    )


def _add_other_parts(terms: dict[str, str], wanted: Terms) -> None:
    """Complete the margins and fees that have both a rate and an amount. One part above 0 would replace both."""
    for term, other in OTHER_PART.items():
        if term in terms and getattr(wanted, other):
            terms.setdefault(other, _text(term_value(other, getattr(wanted, other))))


def _commands(instrument_id: str, terms: Mapping[str, str]) -> Iterator[str]:
    options = [
        "--term " + shlex.quote(f"{'instrument_type' if term == 'instrument_class' else term}={value}")
        for term, value in terms.items()
        if term != BAND
    ]
    if options:
        yield f"qaexchange market modify {instrument_id} {' '.join(options)} --as admin"
    if BAND in terms:
        yield f"qaexchange market band {instrument_id} {terms[BAND]} --as admin"


def _values(terms: Terms, band_rate: int) -> dict[str, str]:
    values = current_terms(Instrument(terms, Venue(terms.instrument_id.partition(".")[0]), NEWEST))
    values |= {"sessions": terms.calendar or ALWAYS, BAND: Decimal(band_rate) / RATE_SCALE}
    return {term: _text(value) for term, value in values.items()}


def _text(value: object) -> str:
    return f"{value.normalize():f}" if isinstance(value, Decimal) else str(value)
