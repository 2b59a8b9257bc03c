"""Random changes of the exchange. Every other step trades a little, and the steps between do one rarer thing.

The rarer things come from a shuffled deck, so that a short run has each of them. A command that gets a line in
`stream.likely.ODDS` joins the deck by itself.
"""

from __future__ import annotations

import random
from collections import Counter

from msgspec.structs import astuple, replace

from node.exchange import commands as c
from node.exchange.events import CommandRejected, TradeExecuted
from node.exchange.types import InstrumentStatus, Phase, Role
from tests.api.exchange import TestClock
from tests.api.mirrors.views import CONTRACTS, IDLE, TRADED
from tests.node.exchange.driver import OPEN, YUAN, copper
from tests.node.exchange.stream.likely import ODDS, likely_command
from tests.node.exchange.stream.orders import near
from tests.node.exchange.stream.runner import is_due, local_ns, setup
from tests.node.exchange.stream.users import ABOUT_USERS

SECOND_NS = 10**9
DISCONNECTS = (c.ArmSession, c.LoseSession)
NOT_GENERATED = {
    "changes only users, logins or FIX sessions": {*ABOUT_USERS, c.ConfirmFixReports, c.ControlFixSession}
    - set(DISCONNECTS),
    "changes only days before the first trade, which no feed pushes": {c.ImportBars, c.ImportTicks, c.RemoveImport},
    "the run starts at the newest rules level": {c.RaiseRules},
    "BustDetailedTrade has replaced it": {c.BustTrade},
    "clients get a reset, and read everything again": {c.RenewIdentity},
    "has the effects of PlaySnapshot, which it replaces while the generator runs": {c.PlayGeneratedSnapshot},
    "changes nothing": {c.RejectCommand},
}
LISTED = set().union(*NOT_GENERATED.values())
FIX_VARIANTS = {c.PlaceOrder: c.PlaceFixOrder, c.CancelOrder: c.CancelFixOrder, c.ModifyOrder: c.ReplaceFixOrder}
DRAWN = [kind for kind in ODDS if kind not in LISTED]
GENERATED = {*DRAWN, *FIX_VARIANTS.values(), c.PlaceClosingConditional, c.BustDetailedTrade, c.CorrectSettlement}
TRADING = {
    c.PlaceOrder: 10, c.CancelOrder: 2, c.ModifyOrder: 2, c.PlaceConditional: 2, c.PlaceBracketOrder: 1,
    c.PlaySnapshot: 2,
}  # fmt: skip
PRECONDITIONS = {  # what is done before a rejected command is drawn again
    c.SetPace: [c.StartPlayback],
    c.PlayMoment: [c.StartPlayback],
    c.StopPlayback: [c.StartPlayback],
    c.RelistInstrument: [c.DelistInstrument],
    c.CallOffLiquidation: [c.ForceLiquidate],
    c.RemoveSettlementPrice: [c.SetSettlementPrices],
    c.AddMissedTrades: [c.SetLive],
    c.LoseSession: [c.ArmSession],
}


class Steps:
    def __init__(self, desk, http, seed):
        self.desk, self.http = desk, http
        self.rng = random.Random(seed)
        self.deck = []
        self.recent = []  # the latest commands, for a failure's message
        self.accepted = Counter()
        self.trades = []  # today's
        self.busted = set()  # the contracts of busts, until the caller clears it
        self.is_new_day = False

    @property
    def machine(self):
        return self.desk.node.machine

    async def begin(self):
        self.admin_id, _ = await self.desk.node.add_trader("root", 0, Role.ADMIN)
        await self.apply(*setup(), copper(IDLE, product="al"), c.Withdraw(self.desk.account, 995_000_000 * YUAN))
        await self.pass_time(1)

    async def apply(self, *batch):
        for command, events in zip(batch, await self.desk.node.apply(*batch), strict=True):
            if not isinstance(events[0], CommandRejected):
                self.accepted[type(command)] += 1
                self.recent.append(command)
                self.trades += [event for event in events if isinstance(event, TradeExecuted)]

    async def pass_time(self, seconds):
        await self.skip_to(TestClock.frozen_ns + seconds * SECOND_NS)

    async def skip_to(self, time_ns):
        """Move all nodes' clocks, and do the work that is then due."""
        TestClock.frozen_ns = max(TestClock.frozen_ns, time_ns)
        await self.desk.node.apply(c.AdvanceClock())
        while is_due(self.machine):
            await self.desk.node.apply(c.AdvanceClock())

    def draw(self, kind):
        """Return a command, most often about the mirrored account and contracts. The account keeps its owner."""
        while True:
            command = likely_command(self.rng, self.machine, kind)
            is_own = getattr(command, "account_id", self.desk.account) == self.desk.account
            is_watched = getattr(command, "instrument_id", "") in ("", *CONTRACTS)
            if isinstance(command, c.BindAccount | c.CloseAccount):
                if command.account_id not in (self.desk.account, self.desk.maker):
                    break
                kind = self.rng.choice((kind, kind, c.OpenAccount))
            elif hasattr(command, "account_id") and getattr(command, "instrument_id", "") == IDLE:
                continue
            elif (is_own and is_watched) or self.rng.random() < 0.2:
                break
        if getattr(command, "client_order_id", ""):  # DIFF names orders by it, and the stream repeats them
            command = replace(command, client_order_id=f"key{self.rng.getrandbits(48)}")
        if type(command) in FIX_VARIANTS and self.rng.random() < 0.1:
            return FIX_VARIANTS[type(command)](*astuple(command))
        return command

    async def trade(self):
        rng = self.rng
        self.recent.clear()
        if self.is_new_day:  # a settlement can be corrected only before the next trade
            return
        await self.skip_to(local_ns(self.machine.trading_day, 9) - 200 * SECOND_NS)  # the opening auction
        if rng.random() < 0.15 or self.machine.accounts[self.desk.account].balance() <= 0:
            await self.apply(*self.remedies())
        instrument = self.machine.instruments[rng.choice(TRADED)]
        direction, ticks = rng.choice((1, -1)), near(rng, instrument)
        crossing = [
            c.PlaceOrder(account_id, instrument.instrument_id, side, OPEN, rng.randint(1, 3), 0, ticks)
            for account_id, side in ((self.desk.maker, -direction), (self.desk.account, direction))
        ]
        await self.apply(*crossing)
        kinds = rng.choices(list(TRADING), list(TRADING.values()), k=rng.randint(1, 4))
        await self.apply(*map(self.draw, kinds))
        await self.pass_time(rng.choice((0, 1, 20, 70)))

    def remedies(self):
        """Undo what keeps the two traders from trading."""
        for account_id in (self.desk.account, self.desk.maker):
            yield c.FreezeAccount(account_id, 0)
            lacking = 2_000_000 * YUAN - self.machine.accounts[account_id].available()
            if lacking > 0:
                yield c.Deposit(account_id, lacking)
        for name in CONTRACTS:
            yield c.SetInstrumentStatus(name, InstrumentStatus.ACTIVE)

    async def do_rare_thing(self):
        self.recent.clear()
        if not self.deck:
            self.deck = [*DRAWN, *[self.bust] * 6, *[self.settle] * 3, self.cover_debt]
            self.deck += [c.ModifyProduct, c.PlaySnapshot] * 3
            self.rng.shuffle(self.deck)
        thing = self.correct_settlement if self.is_new_day else self.deck.pop()
        if isinstance(thing, type):
            await self.try_command(thing)
        else:
            await thing()
        await self.pass_time(1)

    async def try_command(self, kind):
        before = self.accepted[kind]
        for _ in range(4):
            await self.apply(self.draw(kind))
            if self.accepted[kind] > before:
                return
            for earlier in PRECONDITIONS.get(kind, ()):
                await self.apply(self.draw(earlier))

    async def cover_debt(self):
        """Put the mirrored account and a new one in debt. The fund pays only for an account without positions."""
        _, other = await self.desk.node.add_trader(f"debtor{len(self.machine.users)}", 0)
        for account_id in (self.desk.account, other):
            fine = self.machine.accounts[account_id].balance() + 1_000 * YUAN
            debit = c.AdjustCash(account_id, -fine, "a fine", by=self.admin_id)
            await self.apply(debit, c.SetFund(10**15), c.CoverDebt(account_id))

    async def bust(self):
        """Bust a recent trade over REST, which computes the corrected bars."""
        node = self.desk.node
        for trade in self.rng.sample(self.trades[-8:], min(3, len(self.trades))):
            body = {"instrument_id": trade.instrument_id, "trade_id": f"T{trade.trade_id:010}", "reason": "a mistake"}
            url = f"{node.url}/admin/corrections/bust"
            response = await self.http.post(url, json=body, headers=node.headers(self.admin_id))
            assert response.status_code != 500, response.text
            if response.is_success:
                self.accepted[c.BustDetailedTrade] += 1
                self.recent.append(body)
                self.busted.add(trade.instrument_id)
                return

    async def settle(self):
        day = self.machine.trading_day
        await self.skip_to(local_ns(day, 16))
        await self.apply(*(c.SetSession(name, int(Phase.CLOSED)) for name in self.machine.calendars), c.SettleDay(day))
        self.trades.clear()
        self.is_new_day = self.rng.random() < 0.7

    async def correct_settlement(self):
        self.is_new_day = False
        day = max(self.machine.settlements.results, default=0)
        prices = [(name, near(self.rng, self.machine.instruments[name], 20)) for name in CONTRACTS[:3]]
        await self.apply(c.CorrectSettlement(day, prices, "a typo", by=self.admin_id))
