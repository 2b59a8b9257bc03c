"""A source of live prices on a cluster in this process. The tests move the nodes' clocks."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.exchange.commands import (
    ADDED,
    AdvanceClock,
    DelistInstrument,
    PlaceOrder,
    PlaySnapshot,
    SetGenerator,
    SetPriceBand,
    SetSchedule,
    SettleDay,
    WithdrawAnnouncement,
    modification,
)
from node.exchange.contracts.listing import ENDED
from node.exchange.markets.pauses import is_paused
from node.exchange.trading_day.calendar import DAY_SECONDS, day_of, local_second, moment
from node.exchange.types import Role
from node.prices.generator.market import is_quoted
from node.prices.live.hours import real_hours
from node.terms.listings import date_of
from node.terms.products import shipped
from qaexchange import BadRequest, Forbidden, NewOrder, SyncClient, TrioClient
from qaexchange.bodies.admin.live import LiveSnapshot
from qaexchange.live import LiveMarket, LiveTick
from tests.api.client.real import until
from tests.api.exchange import COPPER, PASSWORD, Exchange, Node, exchange
from tests.node.exchange.driver import YUAN, copper

pytestmark = pytest.mark.integration

in_thread = trio.to_thread.run_sync


def coming_tuesday() -> int:
    """Return a Tuesday of an ordinary week, as days since 1970. A log's time cannot go back."""
    number = local_second(time.time_ns()) // DAY_SECONDS + 7
    while (number + 3) % 7 != 1 or not all(real_hours(COPPER, day_of(number + n)).trading for n in (-1, 0, 1)):
        number += 1
    return number


class Live:
    def __init__(self, cluster: Exchange, node: Node, ada: TrioClient) -> None:
        self.cluster, self.node, self.ada = cluster, node, ada
        self.today, self.account = coming_tuesday(), ""
        self.admin = SyncClient([member.api_url for member in cluster.members], timeout_s=60)
        self.market: LiveMarket

    @property
    def copper(self) -> Any:
        return self.node.machine.instruments[COPPER]

    def set_clock(self, clock: str) -> None:
        """The clocks stand still, so that no test depends on the machine's speed. 33:00:00 is tomorrow morning."""
        hour, minute, second = map(int, clock.split(":"))
        self.now_ns = now_ns = moment(self.today, hour * 3_600 + minute * 60 + second)
        for node in self.cluster.nodes.values():
            node.clock.frozen_ns = now_ns

    async def move_to(self, clock: str) -> None:
        self.set_clock(clock)
        await self.node.apply(AdvanceClock())
        await until(lambda: self.market._status.time_ns >= self.now_ns)

    async def follow(self, *contracts: str, **options: Any) -> None:
        self.market = await in_thread(partial(LiveMarket, self.admin, contracts or ["cu"], **options))

    def tick(self, volume: int, last: int = 70_000, **changes: Any) -> LiveTick:
        prices = {"pre_settlement": 70_000, "lower_limit": 65_110, "upper_limit": 74_880}
        return replace(
            LiveTick("cu2701", self.now_ns, last, volume, [(last - 10, 5)], [(last, 7)], **prices), **changes
        )

    async def put(self, *ticks: LiveTick) -> None:
        for tick in ticks:
            self.market.put(tick)
        assert await in_thread(self.market.flush, 120)

    async def quotes(self) -> list[tuple]:
        book = await self.ada.orderbook(COPPER, depth=1)
        return [(level.price, level.volume) for level in (*book.bids, *book.asks)]

    async def is_alarmed(self) -> bool:
        await self.node.context.market.live.check()
        told = [one.title for one in (await self.ada.announcements()).items]
        assert len(told) == self.node.context.market.live.is_silent()
        return bool(told)


@asynccontextmanager
async def live_exchange(root: Path, nodes: int = 1) -> AsyncIterator[Live]:
    async with (
        exchange(root, nodes) as cluster,
        TrioClient([one.api_url for one in cluster.members], timeout_s=60) as ada,
    ):
        live = Live(cluster, await cluster.leader(), ada)
        live.set_clock("10:00:00")
        await live.node.raise_rules()
        await live.node.apply(AdvanceClock())
        await live.node.add_trader("admin", 0, Role.ADMIN)
        live.account = (await live.node.add_trader("ada"))[1]
        await ada.login("ada", PASSWORD)
        with live.admin, pytest.MonkeyPatch.context() as patch:
            patch.setattr("node.prices.live.follower.HEARTBEAT_S", 0.02)
            await in_thread(live.admin.login, "admin", PASSWORD)
            try:
                yield live
            finally:
                if hasattr(live, "market"):
                    with trio.CancelScope(shield=True):
                        await in_thread(live.market._end)


async def test_users_queue_at_live_prices_through_a_settlement_and_a_night(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.follow("cu", "rb2710")
        await live.put(
            live.tick(1_000),
            live.tick(9, 3_100, contract="rb2710", pre_settlement=3_090, lower_limit=2_880, upper_limit=3_300),
        )
        assert await live.quotes() == [(69_990, 5), (70_000, 7)]
        for name, prices in ((COPPER, (70_000, 65_110, 74_880)), ("SHFE.rb2710", (3_090, 2_880, 3_300))):
            terms = await live.ada.instrument(name)
            assert (terms.pre_settlement, terms.lower_limit, terms.upper_limit) == prices
        order = await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 2, 69_990))
        sold = partial(live.tick, last=69_990, asks=[(70_000, 7)])
        await live.put(sold(1_004, bids=[(69_990, 1)]), sold(1_006, bids=[(69_980, 1)]))
        assert (await live.ada.order(order.order_id)).filled_volume == 1  # five lots were ahead of it

        await live.move_to("15:20:00")
        await live.put(closing := live.tick(1_006, settlement=70_120))
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("21:00:00")
        await live.put(closing, replace(closing, settlement=70_500, time_ns=closing.time_ns + 1))
        assert (live.copper.pre_settlement_ticks, live.copper.settlement_ticks, await live.quotes()) == (7_012, 0, [])
        await live.put(live.tick(30, 70_200, pre_settlement=70_130, lower_limit=65_230, upper_limit=75_030))
        terms = await live.ada.instrument(COPPER)  # the feed has changed its settlement price since
        assert (terms.pre_settlement, terms.lower_limit, terms.upper_limit) == (70_130, 65_230, 75_030)
        assert (terms.last_price, terms.volume) == (70_200, 30)
        await in_thread(live.market.close)
        live.set_clock("21:10:00")
        assert not await live.is_alarmed() and not await live.quotes()


async def test_prices_far_from_the_listed_ones_play_and_an_auction_counts_at_the_opening(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.node.apply(shipped().calendars["SHFE.01"])
        await live.node.apply(modification(replace(live.copper.terms, calendar="SHFE.01")))
        await live.follow()
        far = partial(live.tick, last=100_000, pre_settlement=99_000, lower_limit=92_000, upper_limit=106_000)
        await live.put(far(50))
        assert await live.quotes() == [(99_990, 5), (100_000, 7)]
        await live.move_to("15:20:00")
        await live.put(far(50, settlement=99_000))
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("20:56:00")
        order = await live.ada.submit(NewOrder(live.account, COPPER, "SELL", "OPEN", 2, 95_000))
        await live.move_to("20:59:01")
        await live.put(far(12))
        assert (live.copper.lower_limit_ticks, live.copper.upper_limit_ticks) == (9_200, 10_600)
        assert (await live.ada.order(order.order_id)).average_price == 100_000
        await live.move_to("21:00:01")
        await live.put(far(15))
        assert live.copper.day_volume == 15


@pytest.mark.parametrize("origin", [ADDED, ""], ids=["of [products]", "of [[contracts]]"])
async def test_an_unused_contract_takes_the_feeds_reference_price_and_keeps_its_schedule(
    tmp_path: Path, origin: str
) -> None:
    async with live_exchange(tmp_path) as live:
        plan = SetSchedule(name := "SHFE.cu2702", [(20200102, 2 * 10**8, 0, 0)])
        await live.node.apply(copper(name, origin=origin), plan, SetPriceBand(name, 10**7))
        await live.node.apply(PlaySnapshot(name, 1, [], [], [(7_000, 9, 1)]))  # of an earlier market
        await live.follow(name)
        prices = {"pre_settlement": 99_000, "lower_limit": 92_000, "upper_limit": 106_000}
        await live.put(live.tick(50, 100_000, contract=name, **prices))
        terms = await live.ada.instrument(name)
        assert {field: getattr(terms, field) for field in prices} == prices
        assert (terms.last_price, float(terms.margin_long_rate)) == (100_000, 0.2)
        assert live.node.machine.instruments[name].band_rate == 10**7
        live.node.applied.history.drain()
        bar = live.node.applied.candles.current(name, DAY_SECONDS)
        assert (bar.low, bar.volume) == (100_000 * YUAN, 50)


async def test_limits_that_were_widened_for_a_used_contract_leave_room_after_its_settlement(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 1, 64_000))
        await live.follow()
        await live.put(live.tick(50, 60_000, pre_settlement=60_000, lower_limit=57_000, upper_limit=63_000))
        await live.node.apply(SettleDay(day_of(live.today)))
        assert live.copper.pre_settlement_ticks == 6_000
        assert live.copper.lower_limit_ticks <= 5_700 and live.copper.upper_limit_ticks >= 6_300


async def test_a_late_start_has_the_feeds_day_in_its_tick_and_daily_bar_even_after_a_bust(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        day = {"open": 69_500, "high": 70_800, "low": 69_200}
        await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 1, 69_400))
        await live.follow()
        await live.put(live.tick(600_000, **day), live.tick(600_100, **day))
        (trade,) = (await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 1, 70_000))).trades
        await in_thread(live.admin.bust_trade, COPPER, trade.trade_id, "a test")
        tick, bar = await live.ada.tick(COPPER), live.node.applied.candles.current(COPPER, DAY_SECONDS)
        assert (tick.open, tick.high, tick.low, tick.volume) == (*day.values(), 600_100)
        assert (bar.open // YUAN, bar.high // YUAN, bar.low // YUAN, bar.volume) == (*day.values(), 600_100)
        assert live.copper.played.is_live
        await in_thread(live.market.close)
        assert not live.copper.played.is_live


async def test_a_tick_that_meets_a_withdrawal_keeps_its_trades(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        status = await in_thread(live.admin.play_live)
        snapshots = [LiveSnapshot(COPPER, [(6_999, 1)], [(7_000, 1)], [(7_000, 4, 1)])]
        play = partial(live.admin.play_live, trading_day=status.trading_day, snapshots=snapshots, any_time=True)
        later = await in_thread(partial(play, after_index=status.log_index))
        for clock, index, volume in (("10:01:00", later.log_index, 8), ("10:02:00", later.log_index, 8)):
            live.set_clock(clock)
            assert await live.is_alarmed()
            await in_thread(partial(play, after_index=index))  # the second time, it repeats a request
            assert live.copper.day_volume == volume


async def test_a_silent_feed_loses_its_quotes_and_alarms_only_in_trading_hours(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.follow(silence_s=20)
        await live.put(live.tick(1_000))
        order = await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 1, 69_000))
        await live.move_to("10:00:19")
        assert not await live.is_alarmed() and len(await live.quotes()) == 2
        await live.move_to("10:00:21")
        assert await live.is_alarmed() and await live.is_alarmed() and await live.quotes() == [(69_000, 1)]
        await live.ada.cancel(live.account, order.order_id)
        await live.move_to("10:14:59")
        await live.put(live.tick(1_040))
        assert not await live.is_alarmed() and len(await live.quotes()) == 2 and live.copper.day_volume == 1_040
        await live.move_to("10:29:59")  # the real market's break
        assert not await live.is_alarmed() and not await live.quotes()
        await live.move_to("10:30:05")
        assert not await live.is_alarmed()
        await live.move_to("10:30:20")
        assert await live.is_alarmed()


async def test_a_restarted_source_alarms_again_and_its_stop_ends_a_dead_ones_alarm(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        play = partial(in_thread, partial(live.admin.play_live, instruments=[COPPER], any_time=True))
        await play()
        live.set_clock("10:01:00")
        assert await live.is_alarmed()
        await in_thread(live.admin.stop_live, [COPPER])
        await play()  # the feed is still silent
        live.set_clock("10:02:00")
        assert await live.is_alarmed()
        await in_thread(live.admin.stop_live, ["CFFEX.IF2701"])  # the next source followed other contracts
        live.set_clock("10:03:00")
        assert not await live.is_alarmed()


async def test_each_lot_trades_once_through_a_failover_and_a_new_leader_notices_a_dead_source(tmp_path: Path) -> None:
    async with live_exchange(tmp_path, 3) as live:
        await live.follow()
        await live.put(live.tick(1))
        for volume in range(2, 12):
            live.market.put(live.tick(volume))
        await live.cluster.stop(old := live.node.name)
        live.node = await live.cluster.leader()
        await live.put(live.tick(20))
        await live.put(live.tick(25))
        volume = live.copper.day_volume
        assert 5 < volume <= 25  # a request with an unknown outcome may lose its lots
        await live.put(live.tick(28))
        assert live.copper.day_volume == volume + 3

        await in_thread(live.market._end)
        await live.cluster.start(old)
        live.set_clock("10:00:01")
        await live.cluster.stop(live.node.name)
        live.node = await live.cluster.leader()
        assert not await live.is_alarmed()
        live.set_clock("10:00:40")
        assert await live.is_alarmed() and not await live.quotes()


async def test_a_repeated_request_trades_once_and_wrong_ones_change_nothing(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        status = await in_thread(live.admin.play_live)
        play = partial(live.admin.play_live, trading_day=status.trading_day, after_index=status.log_index)
        good = LiveSnapshot(COPPER, [(6_999, 1)], [(7_000, 1)], [(7_000, 4, 1)])
        for _ in range(2):
            assert (await in_thread(partial(play, snapshots=[good]))).skipped == {}
        assert live.copper.day_volume == 4
        for change in ({"bids": [(7_001, 1)]}, {"instrument_id": "SHFE.nothing"}, {"tick_units": 50_000}):
            wrong = replace(good, **change)
            assert (await in_thread(partial(play, snapshots=[wrong]))).skipped[wrong.instrument_id]
        assert (await in_thread(partial(play, snapshots=[good], trading_day="2020-01-02"))).skipped == {COPPER: ""}
        with pytest.raises(BadRequest, match="appears 2 times"):
            await in_thread(partial(play, snapshots=[good, good]))
        with pytest.raises(Forbidden):
            await live.ada.play_live()
        with pytest.raises(ValueError, match="'copper' is neither"):
            await live.follow("cu", "copper")
        await live.node.apply(copper("SIM.GOOG"))
        live.market = await in_thread(LiveMarket, live.admin)
        assert sorted(live.market.contracts) == ["CFFEX.IF2701", COPPER]
        await in_thread(live.market._end)
        await live.node.apply(SetGenerator(True))
        with pytest.raises(BadRequest, match="--no-demo"):
            await live.follow()
        assert await live.quotes() == [(69_990, 1), (70_000, 1)]


async def test_the_guides_program_plays_its_ticks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Any) -> None:
    page = (Path(__file__).parents[4] / "docs/live.md").read_text("utf-8")
    program, printed = re.findall(r"^```python\n(.*?)^```\n```text\n(.*?)^```", page, re.S | re.M)[0]
    async with live_exchange(tmp_path) as live:
        monkeypatch.setattr("getpass.getpass", lambda *_: PASSWORD)
        await in_thread(exec, program.replace("http://127.0.0.1:8101", live.node.url), {})
    assert capsys.readouterr().out == printed


async def enter_holiday(live: Live, day: int) -> None:
    """Give the exchange a holiday that the release does not know."""
    calendar = shipped().calendars["SHFE.01"]
    await live.node.apply(replace(calendar, holidays=[day_of(day)]))


async def test_the_morning_after_an_entered_holiday_opens_with_the_whole_auction(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await enter_holiday(live, live.today + 1)
        await live.follow()
        await live.put(live.tick(1_000))
        await live.move_to("15:20:00")
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("21:10:00")
        assert not await live.is_alarmed()
        await live.move_to("34:00:00")
        assert not await live.is_alarmed()
        await live.move_to("56:56:00")
        assert live.node.machine.trading_day == day_of(live.today + 2)
        order = await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 10, 74_000))
        await live.move_to("56:59:00")
        await live.put(live.tick(8_000, 69_500, asks=[(69_600, 1)]))
        filled = await live.ada.order(order.order_id)
        assert (filled.filled_volume, filled.average_price) == (10, 69_500)


async def test_on_a_holiday_users_trades_do_not_set_the_settlement_price(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        live.node.context.market.live._holidays._configured = frozenset([date_of(day_of(live.today + 1))])
        await live.follow()
        await live.put(live.tick(1_000))
        await live.move_to("15:20:00")
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("34:00:00")
        seller = (await live.node.add_trader("bob"))[1]
        await live.node.apply(PlaceOrder(seller, COPPER, -1, 0, 1, 0, 6_990))
        await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 1, 69_900))
        assert not await live.is_alarmed() and live.copper.last_ticks == 6_990
        await live.node.apply(SettleDay(day_of(live.today + 1)))
        assert live.copper.pre_settlement_ticks == 7_000


async def test_withdrawing_a_dead_sources_alarm_ends_the_pause_until_the_next_source(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        machine = live.node.machine
        await live.follow(silence_s=20)
        await live.put(live.tick(1_000))
        await live.move_to("10:00:21")
        await in_thread(live.market._end)
        assert await live.is_alarmed() and is_paused(machine, live.copper)
        await live.node.apply(WithdrawAnnouncement(max(machine.announcements)))
        assert not await live.is_alarmed()
        live.set_clock("10:05:00")
        assert not await live.is_alarmed() and not is_paused(machine, live.copper)

        await live.follow(silence_s=20)
        await until(lambda: is_paused(machine, live.copper))
        await live.move_to("10:06:00")
        assert await live.is_alarmed() and is_paused(machine, live.copper)


async def test_an_order_at_the_shown_limit_survives_the_feeds_first_tick(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        shown = await live.ada.instrument(COPPER)
        order = await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 2, shown.upper_limit))
        await live.follow()
        await live.put(live.tick(1_000))
        filled = await live.ada.order(order.order_id)
        assert (filled.filled_volume, filled.price, filled.average_price) == (2, 74_880, 70_000)


async def test_only_new_volume_outside_trading_hours_causes_a_warning(tmp_path: Path, caplog: Any) -> None:
    async with live_exchange(tmp_path) as live:
        await live.follow()
        await live.move_to("15:10:00")
        await live.put(*[live.tick(1_000)] * 30)
        assert "Check the exchange's clock" not in caplog.text
        await live.put(*(live.tick(1_000 + lots) for lots in range(30)))
        assert "Check the exchange's clock" in caplog.text


async def test_a_contracts_first_auction_waits_for_the_feeds_quotes(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.node.apply(shipped().calendars["SHFE.01"])
        await live.node.apply(modification(replace(live.copper.terms, calendar="SHFE.01")))
        await live.follow()
        await live.move_to("15:20:00")
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("20:56:00")
        assert not await live.is_alarmed()
        seller = (await live.node.add_trader("bob"))[1]
        await live.node.apply(PlaceOrder(seller, COPPER, -1, 0, 1, 0, 7_300))
        await live.ada.submit(NewOrder(live.account, COPPER, "BUY", "OPEN", 9, 74_000))
        await live.move_to("20:59:01")
        await live.put(live.tick(0))
        assert (live.copper.day_volume, live.copper.day_high_ticks) == (7, 7_000)


async def test_a_corrected_settlement_price_cancels_no_order_within_the_feeds_limits(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.follow()
        await live.put(live.tick(1_000))
        await live.move_to("15:20:00")
        await live.node.apply(SettleDay(day_of(live.today)))
        await live.move_to("34:00:00")
        order = await live.ada.submit(NewOrder(live.account, COPPER, "SELL", "OPEN", 1, 74_800))
        await live.put(live.tick(5, pre_settlement=69_000, lower_limit=62_100, upper_limit=75_900))
        assert (live.copper.pre_settlement_ticks, live.copper.upper_limit_ticks) == (6_900, 7_590)
        assert (await live.ada.order(order.order_id)).alive


@pytest.mark.parametrize("is_restart", [False, True], ids=["two sources", "a restart with fewer contracts"])
async def test_a_ticking_source_does_not_hide_a_dead_one(tmp_path: Path, is_restart: bool) -> None:
    async with live_exchange(tmp_path) as live:
        machine = live.node.machine
        await live.follow("cu2702", *(["cu2701"] if is_restart else []))
        await live.put(live.tick(10, contract="cu2702"))
        await live.move_to("10:00:01")
        await in_thread(live.market._end)
        abandoned = machine.instruments["SHFE.cu2702"]
        await live.follow("cu2701")
        for volume, clock in enumerate(("10:00:20", "10:00:40", "10:00:50"), 1):
            await live.move_to(clock)
            await live.put(live.tick(volume))
            assert await live.is_alarmed() == is_paused(machine, abandoned) == (volume > 1)
            assert is_quoted(abandoned) == (volume == 1) and len(await live.quotes()) == 2
        assert len(machine.announcements) == 1
        await live.node.apply(WithdrawAnnouncement(max(machine.announcements)))
        assert not await live.is_alarmed() and not is_paused(machine, abandoned)
        assert live.copper.played.is_live


async def test_a_contract_that_ended_during_an_outage_does_not_keep_the_alarm(tmp_path: Path) -> None:
    async with live_exchange(tmp_path) as live:
        await live.follow("cu2701", "cu2702")
        await live.put(live.tick(10), live.tick(10, contract="cu2702"))
        await live.move_to("10:00:40")
        assert await live.is_alarmed()
        await in_thread(live.market._end)
        await live.node.apply(DelistInstrument("SHFE.cu2702"))
        assert live.node.machine.instruments["SHFE.cu2702"].status in ENDED
        await live.follow("cu")
        await live.put(live.tick(11))
        assert not await live.is_alarmed()
