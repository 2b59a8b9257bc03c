"""Warns about edits of `cluster.toml` that have no effect on an existing exchange.

A difference between the file and the exchange may also be an administrator's change, so each node remembers the
settings of its last start, and looks only at the keys that were edited since. A warning about a term lasts until
somebody changes that term or undoes the edit. An edit that no command applies is reported until the next start.
"""

from __future__ import annotations

import logging
import shlex
from collections.abc import Iterator
from datetime import date
from typing import Final

import msgspec
import trio
from cryptography import x509

from consensus.loop.ticks import next_tick
from consensus.replica import Replica
from node.exchange.commands import Terms
from node.exchange.contracts.listing import ENDED
from node.exchange.machine import Machine
from node.host.config.loader import ClusterConfig
from node.host.runtime.clock import Clock
from node.prices.playback import opening
from node.server.tasks.market import config_differences as edits
from node.server.tasks.market.config_differences import Difference, Table
from node.server.tasks.market.rollover import holidays_of, trading_day
from node.terms.contracts import ContractsConfig
from node.terms.products import shipped
from node.terms.whole_market import ProductsConfig
from storage import files

log = logging.getLogger(__name__)

FILE: Final = "last_settings.json"  # in the node's directory
POLL_S: Final = 2.0
WARNINGS_MAX: Final = 20  # in a node's status; its log has them all
START_AFRESH: Final = "only a new exchange takes this setting (docs/installation.md#start-afresh)"


class Settings(msgspec.Struct):
    """The settings of a node's last start, and the edits that were still to be applied."""

    tables: dict[str, dict[str, str]]
    holidays: frozenset[date]
    published_holidays: bool
    history_days: int
    tick_days: int
    tls_names: frozenset[str]
    pending: dict[str, list[Difference]] = {}  # by table
    pending_holidays: frozenset[date] = frozenset()
    products: ProductsConfig | None = None


class ConfigEdits:
    """The task that finds unapplied edits when a node starts, and drops each warning once it is dealt with."""

    def __init__(self, config: ClusterConfig, name: str, machine: Machine, clock: Clock) -> None:
        self._config = config
        self._name = name
        self._machine = machine
        self._clock = clock
        self._path = config.node_dir(name) / FILE
        self._tables = edits.tables_by_name(config)
        self._now = Settings(
            {},
            frozenset(config.market.holidays),
            config.market.published_holidays,
            config.demo.history_days,
            config.history.new_exchange_tick_days,
            frozenset(config.tls.names),
            products=config.products,
        )
        self._notices: list[str] = []
        self._left_over: dict[str, list[str]] = {}  # contracts that the file no longer lists, by the edit
        self._versions: dict[str, tuple[object, ...]] = {}
        self._warnings: list[str] = []

    def warnings(self) -> list[str]:
        return self._warnings[:WARNINGS_MAX]

    def configured_terms(self, product_id: str) -> Terms | None:
        """Return the terms that the file gives the new months of EXCHANGE.product, or None if it lists none."""
        return edits.product_terms(self._config, self._machine, product_id, self._today())

    def configured_product(self, product_id: str) -> ContractsConfig | None:
        return edits.product_table(self._config, self._machine, product_id)

    async def run(self, replica: Replica) -> None:
        await replica.wait_ready()
        is_played = opening.is_requested(self._config)  # its recording decides some terms
        while is_played and not self._machine.playback.recorded_time:  # noqa: ASYNC110 (no event tells of its start)
            await trio.sleep_until(next_tick(POLL_S))
        await self.compare()
        for text in self._warnings:
            log.warning(text)
        while len(self._warnings) > len(self._notices):
            await trio.sleep_until(next_tick(POLL_S))
            await self.refresh()

    async def compare(self) -> None:
        """Find the edits since the last start that the exchange does not follow, and save the settings."""
        last = await trio.to_thread.run_sync(self._load)
        self._notices = []
        for name, table in self._tables.items():
            self._now.tables[name] = edits.written_values(table)
            await self._compare_table(name, table, last)
        if not self._machine.playback.recorded_time:
            self._compare_market(last)
        if last is not None:
            self._compare_certificate(last)
        await self.refresh()
        await self._save()

    async def refresh(self) -> None:
        """Drop the warnings about terms that have changed, contracts that have ended and holidays that were added."""
        for name, found in self._now.pending.items():
            if any(one.instrument_id == edits.LATER_MONTHS for one in found):
                stored = edits.stored_values(self._machine, name)
                found[:] = [
                    one
                    for one in found
                    if one.instrument_id != edits.LATER_MONTHS or stored.get(one.term) == one.listed
                ]
            for instrument_id in {one.instrument_id for one in found} - {edits.LATER_MONTHS}:
                instrument = self._machine.instruments[instrument_id]
                # A product's change may reach only the ordinary values, which the schedule keeps.
                version = instrument.version, instrument.band_rate, instrument.status, instrument.schedule
                if self._versions.get(instrument_id) != version:
                    self._versions[instrument_id] = version
                    values = None if instrument.status in ENDED else edits.listed_values(instrument)
                    found[:] = [
                        one
                        for one in found
                        if one.instrument_id != instrument_id or (values and values.get(one.term, "") == one.listed)
                    ]
                    await trio.lowlevel.checkpoint()
        known, today = self._known_holidays(), self._today()
        self._now.pending_holidays = frozenset(
            day
            for day in self._now.pending_holidays
            if day > today and day.weekday() < 5 and any(day not in days for days in known)
        )
        before, self._warnings = self._warnings, [*self._describe(), *self._notices]
        if before and before != self._warnings:
            await self._save()

    async def _compare_table(self, name: str, table: Table, last: Settings | None) -> None:
        machine, written = self._machine, self._now.tables[name]
        old = last.tables.get(name, {}) if last else {}
        edited = {key for key in written.keys() | old.keys() if written.get(key) != old.get(key)}
        if not old:  # the exchange changes these by itself, so a difference proves no edit
            edited -= {"pre_settlement", "last_trading_day", "nearest", "months", "order_fees"}
        if last is None:  # a contract does not record whether an administrator has set its band
            edited.discard(edits.BAND)
        if machine.playback.recorded_time:
            edited -= edits.RECORDED_KEYS | {"order_fees", "schedule", "nearest", "months"}
        earlier = set(last.pending.get(name, ())) if last else set()
        if not (keys := edited | {one.key for one in earlier}):
            return
        wanted = edits.wanted_terms(self._config, machine, table, self._today())
        found: list[Difference] = []
        for instrument_id, terms in wanted.items():
            await trio.lowlevel.checkpoint()
            instrument = machine.instruments.get(instrument_id)
            if instrument is None or instrument.status in ENDED:
                continue
            # Without earlier settings, take an administrator's terms as intended.
            if last or not getattr(instrument.terms, "by", ""):
                differences = edits.differences(instrument, table, terms, keys)
                found += [one for one in differences if one.key in edited or one in earlier]
        stored = edits.stored_values(machine, name)
        if last is None:  # the same holds for a product's terms
            found = [one for one in found if one.term not in stored]
        elif wanted and isinstance(table, ContractsConfig):
            *_, last_month = wanted.values()
            found += [one for one in edits.overridden(stored, last_month, keys) if one.key in edited or one in earlier]
        self._now.pending[name] = [one for one in found if one.has_command]
        if fixed := sorted({one.key for one in found if not one.has_command}):
            self._notice(f"{', '.join(fixed)} of {name}")
        if changed := sorted(edited & {"nearest", "months"}):
            self._note_left_over(f"changes {', '.join(changed)} of {name}", name, set(wanted))
        if "order_fees" in edited and written.get("schedule") == "new_exchange" and not machine.created_at_level:
            self._notice(f"order_fees of {name}", "set schedule = true")
        if "schedule" in edited - written.keys() and old["schedule"] != "False":
            self._notice(f"schedule of {name}", "set schedule = false to end it for listed contracts")
        elif "order_fees" in edited - written.keys() and written.get("schedule", "False") != "False":
            self._notice(f"order_fees of {name}", "write out the fees to change them for listed contracts")

    def _compare_market(self, last: Settings | None) -> None:
        now, configured = self._now, self._config.holidays
        if last is None:
            now.pending_holidays = now.holidays
            return
        added = configured if now.published_holidays > last.published_holidays else now.holidays - last.holidays
        now.pending_holidays = (added | last.pending_holidays) & configured
        known = self._known_holidays()
        kept = {day for days in known for day in days - configured if day > self._today()}
        if kept & last.holidays or (kept and now.published_holidays < last.published_holidays):
            self._notice("[market] holidays", "to remove a holiday, edit the calendars with POST /admin/calendar")
        if now.history_days != last.history_days and self._machine.imports.contracts:
            self._notice("[demo] history_days")
        if now.tick_days != last.tick_days and not self._machine.created_at_level:
            self._notice("[history] new_exchange_tick_days", "set archive_days_by_table instead")
        if last.products is not None and last.products.applies_to(self._machine):
            if not self._config.products.applies_to(self._machine):
                self._notice("[products] all", "listed contracts stay until they expire, and no new months follow")
            elif last.products.sessions != self._config.products.sessions:
                self._notice(
                    "[products] sessions", "new months follow it, or start afresh (docs/installation.md#start-afresh)"
                )
        lists_all = self._config.products.applies_to(self._machine)
        for name in sorted(last.tables.keys() - now.tables.keys()):
            if not (lists_all and (product := shipped().products.get(name)) and product.listing):
                self._note_left_over(f"no longer has a table for {name}", name, set())

    def _compare_certificate(self, last: Settings) -> None:
        tls, added = self._config.tls, self._now.tls_names - last.tls_names
        if added and tls.clients == "tls" and not tls.certificate:
            certificate = x509.load_pem_x509_certificate((self._config.tls_dir / f"{self._name}.pem").read_bytes())
            names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            if added - {str(one.value) for one in names}:
                self._notice("[tls] names", f"issue a new certificate with `qaexchange init --node {self._name}`")

    def _notice(self, key: str, remedy: str = START_AFRESH) -> None:
        self._notices.append(f"cluster.toml changes {key}, but the exchange keeps what it has; {remedy}")

    def _note_left_over(self, edit: str, name: str, wanted: set[str]) -> None:
        listed = (one.instrument_id for one in edits.listed_contracts(self._machine, name))
        self._left_over[edit] = [one for one in listed if one not in wanted and one not in self._tables]

    def _describe(self) -> Iterator[str]:
        for name, found in self._now.pending.items():
            if found:
                months = edits.wanted_terms(self._config, self._machine, self._tables[name], self._today())
                wanted = next(iter(months.values()), None)
                yield edits.warning(name, found, wanted, whole_product=self._decides_all_months(name))
        for edit, contracts in self._left_over.items():
            if listed := [one for one in contracts if self._machine.instruments[one].status not in ENDED]:
                commands = " && ".join(f"qaexchange market delist {one} --as admin" for one in listed)
                yield f"cluster.toml {edit}, but listed contracts stay. To remove them now, run `{commands}`"
        own = self._now.pending_holidays & self._now.holidays
        for key, days, file in (
            ("holidays", own, f" {shlex.quote(self._config.path.name)}"),
            ("published_holidays", self._now.pending_holidays - own, ""),
        ):
            if days:
                yield (
                    f"cluster.toml changes [market] {key}, but the exchange still trades on {min(days)}. "
                    f"To apply the change, run `qaexchange market holidays{file} --as admin`"
                )

    def _decides_all_months(self, name: str) -> bool:
        """Return True if a product's command can apply a table's edits. It would overwrite a month's own table."""
        if not self._machine.rules.has_products or not isinstance(self._tables[name], ContractsConfig):
            return False
        return not any(month.instrument_id in self._tables for month in edits.listed_contracts(self._machine, name))

    def _known_holidays(self) -> list[frozenset[date]]:
        return [holidays_of(calendar) for calendar in self._machine.calendars.values()]

    def _today(self) -> date:
        return trading_day(self._machine, self._clock.wall_ns())

    def _load(self) -> Settings | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=Settings)
        except OSError, msgspec.MsgspecError, UnicodeDecodeError:
            return None

    async def _save(self) -> None:
        await trio.to_thread.run_sync(files.replace, self._path, msgspec.json.encode(self._now))
