"""A client that keeps its accounts from `account_update` has what the ledger holds, after every log entry."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import trio

from api.socket_backend.publishing.hub import Hub
from api.socket_backend.publishing.private import SENT_AT_ONCE_MAX, PrivateStreams
from api.socket_backend.values import AccountChange
from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.levels.rules import NEWEST, TWELVE
from node.exchange.machine import Machine
from node.exchange.queries import account_figures, lots
from node.views.candles import Candles
from node.views.quotes import Quotes
from tests.node.exchange.driver import BUY, MONDAY_NS, OPEN, SELL, YUAN, copper, risk_parameters
from tests.node.exchange.stream.mixed import MixedStream, small_budgets

COPPER = "SHFE.cu2701"
AT_LAST_PRICE = dict.fromkeys(("position_profit", "float_profit", "balance", "available", "withdraw_quota"), 0)
QUICK_SEEDS = (1, 11)  # 11 changes a margin that a locked day keeps from taking effect
SLOW_SEEDS = [seed for seed in range(1, 21) if seed not in QUICK_SEEDS]


class Client:
    def __init__(self):
        self.seq = 0
        self.funds = {}
        self.sides = {}
        self.prices = {}  # by account: the prices on which its quota depended when it was pushed

    def private(self, update):
        assert update.fact.first == self.seq + 1
        self.seq += len(update.fact.events)
        for event in update.fact.events:
            if isinstance(event, AccountChange):
                self.funds[event.account_id] = event.figures
                self.prices.pop(event.account_id, None)
                sides = self.sides.setdefault(event.account_id, {})
                for position in event.positions:
                    sides[position.contract.instrument_id, BUY] = position.long
                    sides[position.contract.instrument_id, SELL] = position.short

    def check(self, account, is_changing=False):
        pushed, read = self.funds[account.account_id], account_figures(account)
        if pushed.position_profit != read.position_profit:  # a price has moved since
            pushed, read = pushed._replace(**AT_LAST_PRICE), read._replace(**AT_LAST_PRICE)
        prices = prices_of_quota(account)
        if any(prices.get(name) != ticks for name, ticks in self.prices.setdefault(account.account_id, prices).items()):
            pushed = pushed._replace(withdraw_quota=read.withdraw_quota)  # a hedge's profit stays, but not its quota
        if is_changing:  # the quota counts new rates before their step reaches the account; nobody can withdraw yet
            pushed = pushed._replace(withdraw_quota=read.withdraw_quota)
        assert pushed == read
        sides = {(name, side): lots(one.side(side)) for name, one in account.positions.items() for side in (BUY, SELL)}
        assert held(self.sides[account.account_id]) == held(sides)


def prices_of_quota(account):
    """Return the prices on which the quota depends, and whether each is at a limit. A price move pushes nothing."""
    prices = {}
    for name, position in account.positions.items():
        instrument = position.instrument
        if position.empty:
            continue
        if position.long.volume or position.short.volume or account.awaits_higher_margin():
            prices[name, "last"] = instrument.last_ticks
        prices[name, "limit"] = instrument.limit_direction
    return prices


def held(sides):
    return {key: side for key, side in sides.items() if side.today or side.his}


@pytest.mark.integration
@pytest.mark.parametrize("seed", [*QUICK_SEEDS, *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)])
def test_pushed_accounts_equal_the_ledger(seed):
    with small_budgets() if seed % 2 else ExitStack():
        stream = MixedStream(seed, recorded=seed % 3 == 0)
        stream.run(3_000)
        machine = Machine()
        streams = PrivateStreams(machine)
        clients = {user_id: Client() for user_id in stream.machine.users}
        for user_id, client in clients.items():
            streams.listen(client, user_id)
        for index, time_ns, raws in stream.log:
            events = [event for result in machine.apply(index, time_ns, raws) for event in result]
            streams.observe(index, time_ns, events)
            for user_id, client in clients.items():
                for account_id in list(client.sides):
                    if account_id not in machine.users[user_id].accounts:  # it has a new owner
                        del client.sides[account_id]
            for account in machine.accounts.values():
                clients[account.user.user_id].check(account, machine.is_busy())


class Holders:
    """Users who each hold one lot of copper, and listen to their events."""

    def __init__(self, count, level=NEWEST.level):
        self.machine = Machine()
        self.hub = Hub(self.machine, Candles(), Quotes())
        self.apply(*map(commands.RaiseRules, range(2, level + 1)), copper(), commands.AdvanceClock())
        self.clients = {}
        for number in range(count):
            user_id = self.apply(commands.RegisterUser(f"user{number}", "hash")).user_id
            self.hub.private.listen(client := Client(), user_id)
            account_id = self.apply(commands.OpenAccount(user_id, "main", 0)).account_id
            self.apply(commands.Deposit(account_id, 1_000_000 * YUAN))
            self.apply(commands.PlaceOrder(account_id, COPPER, (BUY, SELL)[number % 2], OPEN, 1, 0, 7_000))
            self.clients[self.machine.accounts[account_id]] = client

    def apply(self, *batch):
        index = self.machine.index + 1
        results = self.machine.apply(index, MONDAY_NS + index, list(map(encode_command, batch)))
        self.hub.observe(index, MONDAY_NS + index, b"", results)
        return results[0][0]

    def set_margin(self, percent):
        terms = [(name, percent * 10**7) for name in ("margin_long_rate", "margin_short_rate")]
        self.apply(commands.ModifyProduct("SHFE.cu", terms))

    def outdated(self):
        return [one for one, client in self.clients.items() if client.funds[one.account_id] != account_figures(one)]


def test_entries_below_level_13_keep_their_event_numbers():
    holders = Holders(2, TWELVE.level)
    numbers = holders.hub.private.numbers()
    holders.set_margin(30)
    assert len(holders.outdated()) == 2
    assert holders.hub.private.numbers() == numbers


@pytest.mark.parametrize(("level", "outdated"), [(13, 2), (14, 0)])
def test_a_new_critical_level_pushes_the_withdrawal_quotas(level, outdated):
    holders = Holders(2, level)
    holders.apply(risk_parameters(critical_percent=90))
    assert len(holders.outdated()) == outdated


def test_terms_that_change_no_account_push_nothing():
    holders = Holders(2)
    numbers = holders.hub.private.numbers()
    holders.apply(commands.ModifyProduct("SHFE.cu", [("open_amount", 7 * YUAN)]))
    assert holders.machine.instruments[COPPER].terms.open_amount == 7 * YUAN
    assert holders.hub.private.numbers() == numbers


async def test_a_change_for_many_holders_is_sent_after_the_entry_and_in_order(autojump_clock):
    holders = Holders(SENT_AT_ONCE_MAX + 10)
    holders.set_margin(30)
    holders.set_margin(40)
    depositor, joined, *others = holders.outdated()
    assert len(others) == 8

    holders.apply(commands.Deposit(depositor.account_id, YUAN))
    newcomer = Client()
    newcomer.seq = holders.hub.private.of(joined.user.user_id).seq
    holders.hub.private.listen(newcomer, joined.user.user_id)
    assert holders.outdated() == others

    await trio.sleep(1)
    assert not holders.outdated()
    assert not newcomer.funds


def test_a_schedule_for_a_contract_at_its_price_limit_pushes_the_withdrawal_quotas():
    holders = Holders(2)
    limit = holders.machine.instruments[COPPER].upper_limit_ticks
    for account, direction in zip(holders.clients, (BUY, SELL), strict=True):
        holders.apply(commands.PlaceOrder(account.account_id, COPPER, direction, OPEN, 1, 0, limit))
    quotas = [account_figures(account).withdraw_quota for account in holders.clients]
    holders.apply(commands.SetSchedule(COPPER, widenings=[30_000_000], margin_over_limit=200_000_000))
    assert [account_figures(account).withdraw_quota for account in holders.clients] < quotas
    assert not holders.outdated()
