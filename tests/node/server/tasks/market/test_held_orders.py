"""Orders wait in the leader for a settlement, and for the generated market to reopen."""

from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from consensus.errors import NotLeader, OutcomeUnknown, Overloaded
from consensus.replica import Replica
from node.exchange import commands, rejects
from node.exchange.codec import encode_command
from node.exchange.codes import BUY, IOC, LIMIT, OPEN
from node.exchange.contracts import term_changes
from node.exchange.events import ChangePaused, CommandRejected, OrderAccepted, OrderCancelled, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.types import Phase, PriceType
from node.server.tasks.market.held_orders import HoldingReplica
from tests.api.client.real import until
from tests.monitoring import nodes as harness
from tests.node.exchange.driver import YUAN, of
from tests.node.server.test_unattended import COPPER, FIRST, SETTINGS, offset_s, reach

CU = "SHFE.cu2701"


class Leader:
    """Proposes commands without waiting for them, as the protocols do."""

    def __init__(self, cluster, node, account_id):
        self.cluster, self.node, self.account_id = cluster, node, account_id
        self.outcomes = []

    def propose(self, command, timeout_s=None):
        self.node.replica.propose([encode_command(command)], self.outcomes.append, timeout_s=timeout_s)

    def bid(self, name, timeout_s=None):
        self.propose(
            commands.PlaceOrder(self.account_id, CU, BUY, OPEN, 1, LIMIT, 6_900, client_order_id=name), timeout_s
        )

    def buy(self):
        self.propose(commands.PlaceOrder(self.account_id, CU, BUY, OPEN, 1, PriceType.MARKET, 0, IOC))

    def settle(self):
        self.propose(commands.SettleDay(self.node.machine.trading_day))

    async def stall_a_settlement(self, monkeypatch):
        monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 0)
        monkeypatch.setattr(self.node.parts.market.clock_advancer, "_wait_s", lambda: 0.01)
        self.settle()
        await self.results(1)

    async def results(self, count):
        await until(lambda: len(self.outcomes) >= count)
        outcomes, self.outcomes[:] = self.outcomes[:], []
        return [outcome[0].result if isinstance(outcome, list) else outcome for outcome in outcomes]


@asynccontextmanager
async def leader_of(tmp_path, monkeypatch, sessions="always", clock="10:00", **raft):
    monkeypatch.setattr(harness, "OffsetClock", partial(harness.OffsetClock, offset_s(FIRST, clock)))
    contract = COPPER | {"limit_rate": 0.1, "sessions": sessions}
    settings = SETTINGS | {"market": {}, "contracts": [contract], "raft": SETTINGS["raft"] | raft}
    async with harness.nodes(tmp_path, harness.Disks(monkeypatch), lambda _: None, **settings) as cluster:
        await until(lambda: all(node.machine.trading_day for node in cluster.alive.values()))
        _, account_id = await cluster.trader(cash=10_000_000)
        yield Leader(cluster, await cluster.settled(), account_id)


@pytest.mark.integration
async def test_orders_behind_a_settlement_are_executed_in_order_on_the_next_day(tmp_path, monkeypatch):
    monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1)
    async with leader_of(tmp_path, monkeypatch) as leader:
        await leader.cluster.apply(commands.SetGenerator(True, 7, 0))
        await until(lambda: leader.node.machine.instruments[CU].played is not None)
        leader.settle()
        leader.buy()
        leader.bid("first")
        leader.propose(commands.CancelOrder(leader.account_id, 0, "first"))
        _, bought, bid, cancel = await leader.results(4)
        assert of(TradeExecuted, bought) and (type(bid[0]), type(cancel[0])) == (OrderAccepted, OrderCancelled)
        assert leader.node.machine.accounts[leader.account_id].positions[CU].long.today == 1


@pytest.mark.integration
async def test_an_order_behind_the_opening_waits_for_the_generated_quotes(tmp_path, monkeypatch):
    async with leader_of(tmp_path, monkeypatch, "product") as leader:
        machine = leader.node.machine
        await leader.cluster.apply(commands.SetGenerator(True, 7, 0))
        await until(lambda: machine.instruments[CU].played is not None)
        reach(leader.cluster, FIRST, "10:20")
        await until(lambda: machine.instruments[CU].phase == Phase.BREAK)
        await leader.cluster.apply(commands.PlaySnapshot(CU, machine.instruments[CU].played.number + 1, [], [], []))
        monkeypatch.setattr(leader.node.parts.market.clock_advancer, "_wait_s", lambda: 0.01)
        reach(leader.cluster, FIRST, "10:30")
        await until(lambda: leader.node.replica.log_time_ns() >= machine.calendars["SHFE.01"].next_ns)
        leader.propose(commands.AdvanceClock())
        leader.buy()
        assert of(TradeExecuted, (await leader.results(2))[1])


@pytest.mark.integration
async def test_the_wait_is_limited_in_time_and_number_and_ends_with_the_leadership(tmp_path, monkeypatch):
    async with leader_of(tmp_path, monkeypatch) as leader:
        await leader.stall_a_settlement(monkeypatch)
        leader.bid("impatient", timeout_s=3)
        leader.propose(commands.RegisterUser("newcomer", "$2b$hash"))
        registered, (rejected,) = await leader.results(2)
        assert not of(CommandRejected, registered) and rejected.code == rejects.SETTLEMENT_IN_PROGRESS.code

        leader.bid("patient")
        leader.propose(commands.LoseSession("U00000002", "session", "connection"))
        monkeypatch.setattr(leader.node.replica, "_held_max", 2)
        with pytest.raises(Overloaded):
            leader.bid("one too many")
        await leader.node.replica.transfer()
        assert [type(error) for error in await leader.results(2)] == [NotLeader, NotLeader]


MARGIN = commands.ModifyProduct("SHFE.cu", [("margin_long_amount", 200_000 * YUAN)], by="U00000001", origin="127.0.0.1")


async def add_bidders(leader, count):
    """Open accounts that each rest an order, which MARGIN leaves uncovered."""
    machine = leader.node.machine
    user_id = machine.accounts[leader.account_id].user.user_id
    for number in range(count):
        await leader.cluster.apply(commands.OpenAccount(user_id, f"bidder {number}", 0))
        account_id = list(machine.accounts)[-1]
        await leader.cluster.apply(commands.Deposit(account_id, 100_000 * YUAN))
        await leader.cluster.apply(commands.PlaceOrder(account_id, CU, BUY, OPEN, 1, LIMIT, 6_900))


async def test_commands_wait_for_a_change_whose_outcome_has_all_of_its_steps(tmp_path, monkeypatch):
    monkeypatch.setattr(term_changes, "STEPS_PER_COMMAND", 1)
    async with leader_of(tmp_path, monkeypatch) as leader:
        await add_bidders(leader, 3)
        leader.propose(MARGIN)
        leader.bid("behind")
        leader.propose(commands.Deposit(leader.account_id, YUAN))
        leader.propose(replace(MARGIN, terms=[("margin_long_amount", 300_000 * YUAN)]))
        leader.bid("last")
        changed, *others = await leader.results(5)
        assert (len(of(OrderCancelled, changed)), len(of(ChangePaused, changed))) == (3, 2)
        names = [type(events[0]).__name__ for events in others]
        assert names == ["OrderAccepted", "FundsMoved", "ProductChanged", "OrderAccepted"]


async def test_the_next_leader_finishes_a_change_before_any_order(tmp_path, monkeypatch):
    monkeypatch.setattr(term_changes, "STEPS_PER_COMMAND", 1)
    async with leader_of(tmp_path, monkeypatch) as old:
        await add_bidders(old, 3)
        with monkeypatch.context() as patch:
            patch.setattr("node.server.tasks.market.advance_clock.ClockAdvancer._wait_s", lambda _: 0.01)
            old.propose(MARGIN)
            await until(lambda: old.node.machine.change is not None)
            await old.node.replica.transfer()
            assert [type(error) for error in await old.results(1)] == [OutcomeUnknown]
            new = Leader(old.cluster, await old.cluster.settled(), old.account_id)
            assert new.node.machine.change is not None
            new.bid("behind")
        (events,) = await new.results(1)
        assert type(events[0]) is OrderAccepted
        owners = [order.account.account_id for order in new.node.machine.orders.values() if order.alive]
        assert owners == [new.account_id]
        await until(lambda: len({node.machine.digest() for node in old.cluster.alive.values()}) == 1)


async def test_a_released_batch_frees_all_of_its_room(monkeypatch):
    proposed = []
    monkeypatch.setattr(Replica, "leads", lambda _: True)
    monkeypatch.setattr(Replica, "propose", lambda _, batch, done, timeout_s: proposed.append((batch, done)))
    config = SimpleNamespace(submit_timeout_ms=600_000, waiting_max=3)
    replica = HoldingReplica(config, None, Machine(), clock_ns=None, rng=None)
    batch = [encode_command(commands.CancelAll("account"))] * 3
    done = [].append
    for day in (20270104, 20270105):
        replica.propose([encode_command(commands.SettleDay(day))], done)
        _, end_settlement = proposed.pop()
        replica.propose(batch, done)
        with pytest.raises(Overloaded):
            replica.propose(batch[:1], done)
        assert not proposed
        end_settlement([])
        replica._release_due()
        assert proposed.pop() == (batch, done)
