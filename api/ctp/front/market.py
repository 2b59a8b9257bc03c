"""The contracts, their status and the exchange's clock, which a front's sessions share for one trading day."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Final

import trio

from api.ctp.interface.layout import Row
from api.ctp.records import market as records
from api.ctp.records.common import compact, is_visible, moment
from api.ctp.records.errors import NO_INSTRUMENT, Refusal
from qaexchange import Instrument, TrioClient
from qaexchange.models import Quote, TradingDay

LOGINS_MAX: Final = 8  # at a time; after a settlement all programs log in at once, and would time out together
POLL_S: Final = 1.0
SETTLING_S: Final = 0.1  # between polls during a settlement
CONTRACTS_S: Final = 5.0  # how often the contracts are fetched if no session phase changes


class Market:
    """Call `load`, then `follow`, which returns when the trading day is over."""

    def __init__(self, client: TrioClient) -> None:
        self.day = ""  # YYYYMMDD
        self.began_ns = 0
        self.is_recorded = False  # the exchange's clock follows a recording
        self.terms: dict[str, Instrument] = {}  # by full id
        self.confirmed: dict[str, int] = {}  # when each account confirmed its statement
        self.watchers: set[Callable[[Row], None]] = set()  # they get each change of status
        self.logins = trio.CapacityLimiter(LOGINS_MAX)
        self.ended = trio.Event()
        self.day_is_certain = trio.Event()  # replaced while the day may have ended
        self.day_is_certain.set()
        self._client = client
        self._session = TradingDay(None, [])
        self.by_code: dict[str, Instrument] = {}
        self._statuses: dict[tuple[str, str], str] = {}
        self._suspended: set[tuple[str, str]] = set()
        self._loaded_at = 0.0
        self._poll_now = trio.Event()
        self._time_ns = self._offset_ns = 0

    async def load(self) -> None:
        """Raises ClientError."""
        self._session = await self._client.market_session()
        await self.load_contracts()
        self.day = compact(self._session.trading_day) or moment(self.now_ns())[0]
        self.began_ns = self._session.began_ns or 0

    async def follow(self) -> None:
        """Raises ClientError."""
        while True:
            with trio.move_on_after(POLL_S):
                await self._poll_now.wait()
            self._poll_now = trio.Event()
            session = await self._client.market_session()
            if session.trading_day != self._session.trading_day:
                return
            if session.settling:  # some contracts already have the next day's figures
                self._doubt_day()
                await trio.sleep(SETTLING_S)
                continue
            before, self._session = self._session, session
            if not self._poll_now.is_set():
                self.day_is_certain.set()
            if self._session.calendars != before.calendars or trio.current_time() >= self._loaded_at + CONTRACTS_S:
                await self.load_contracts()
            else:
                await self._set_clock()

    async def confirm_day(self) -> None:
        """Make `follow` check the trading day now, and return only if it has not ended."""
        self._doubt_day()
        await self.day_is_certain.wait()

    def _doubt_day(self) -> None:
        self._poll_now.set()
        if self.day_is_certain.is_set():
            self.day_is_certain = trio.Event()

    def now_ns(self) -> int:
        return self._time_ns if self.is_recorded else time.time_ns() + self._offset_ns

    def saw(self, time_ns: int) -> None:
        """Note a time that the exchange has reached."""
        self._time_ns = max(self._time_ns, time_ns)

    def closes_ns(self, terms: Instrument) -> int | None:
        """Return the end of a contract's last session today, or None if it trades around the clock."""
        hours = [part for one in self._session.calendars if one.calendar_id == terms.calendar for part in one.sessions]
        return max((part.end_ns for part in hours), default=None)

    def has_closed(self, terms: Instrument) -> bool:
        """Return True if a contract's last session of the day is over."""
        return terms.phase == "closed" and 0 < (self.closes_ns(terms) or 0) <= self.now_ns()

    async def settlement_prices(self) -> dict[str, Decimal | None]:
        """Return the prices at which the day was settled, once `follow` has returned. Raises ClientError."""
        return {one.instrument_id: one.pre_settlement for one in await self._client.instruments(live=True)}

    async def prepare_quotes(self, instrument_ids: Sequence[str]) -> None:
        """Read a batch of contracts, which makes the generated market quote them. Raises ClientError."""
        await read_quotes(self._client, instrument_ids, depth=0)

    def statuses(self) -> list[Row]:
        return [self._status(name, state) for name, state in self._statuses.items()]

    def _status(self, name: tuple[str, str], state: str) -> Row:
        return records.status(name, state, self.now_ns(), is_suspended=name in self._suspended)

    async def find(self, exchange: str, code: str) -> Instrument:
        """Return a contract, whose exchange may be blank. Raises Refusal or ClientError."""
        if code not in self.by_code and trio.current_time() >= self._loaded_at + POLL_S:
            await self.load_contracts()  # it may be new
        terms = self.terms.get(f"{exchange}.{code}") if exchange else self.by_code.get(code)
        if terms is None:
            raise Refusal(NO_INSTRUMENT, f"没有合约 {exchange}{'.' * bool(exchange)}{code}")
        return terms

    async def load_contracts(self) -> None:
        """Fetch the contracts, and report each change of status. Raises ClientError."""
        self._loaded_at = trio.current_time()
        self.is_recorded = (await self._client.playback()).recorded_time
        await self._set_clock()
        listed = [terms for terms in await self._client.instruments(live=True) if is_visible(terms.instrument_id)]
        self.terms = {terms.instrument_id: terms for terms in listed}
        self.by_code = {terms.instrument_id.partition(".")[2]: terms for terms in listed}
        before, self._statuses = self._statuses, records.statuses(listed)
        self._suspended = records.suspended(listed)
        rejoined = {  # contracts that have their product's status again
            (exchange, code): self._statuses[exchange, self.by_code[code].product]
            for exchange, code in before.keys() - self._statuses.keys()
            if f"{exchange}.{code}" in self.terms
        }
        for name, state in (self._statuses | rejoined).items():
            if before.get(name) != state:
                for watcher in self.watchers:
                    watcher(self._status(name, state))

    async def _set_clock(self) -> None:
        clock = await self._client.time()
        self._offset_ns = clock.time_ns - time.time_ns()
        self.saw(clock.state_time_ns)


async def read_quotes(client: TrioClient, instrument_ids: Sequence[str], depth: int) -> list[Quote]:
    """Return the current quotes of a batch of contracts. Raises ClientError."""
    return await client.quotes(",".join(instrument_ids), depth=depth)
