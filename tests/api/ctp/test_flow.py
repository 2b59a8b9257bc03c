"""The private flow across restarts of the program and the front, settlements and failovers."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from unittest import mock

import pytest
import trio

from api.ctp.front.cursor import Cursor
from api.ctp.front.frames import QUICK, RESTART, RESUME
from api.ctp.records.orders import LOST_TEXT
from node.backup import identity
from node.exchange.commands import PlaceOrder, SetUserStatus
from node.exchange.types import UserStatus
from qaexchange import Conflict, TradingSocket, TrioClient
from tests.api.ctp.desk import Client, Desk, open_desk
from tests.api.exchange import COPPER, PASSWORD
from tests.node.exchange.driver import BUY, OPEN, SELL

pytestmark = pytest.mark.integration


async def fill(desk: Desk, count: int = 1) -> None:
    """Make trades for ada without CTP, in one log entry."""
    buy, sell = [
        PlaceOrder(who, COPPER, side, OPEN, 1, 0, 7_000) for who, side in ((desk.account, BUY), (desk.maker, SELL))
    ]
    await (await desk.cluster.leader()).apply(*[buy, sell] * count)


async def trade_ids(client: Client) -> list[int]:
    """Take the trades so far, checking that each came after its order."""
    await client.query("InvestorPosition")
    known, found = set(), []
    for one in client.received:
        if one.name == "OnRtnOrder":
            known.add(one.row["OrderSysID"])
        elif one.name == "OnRtnTrade":
            assert one.row["OrderSysID"] in known
            found.append(int(one.row["TradeID"].removesuffix("0")))
    client.received[:] = [one for one in client.received if one.name not in ("OnRtnOrder", "OnRtnTrade")]
    return found


async def test_restart_resume_and_quick(desk: Desk) -> None:
    for _ in range(3):
        await fill(desk, 400)  # more than the exchange keeps in memory for its lists
    first = await desk.logged_in(mode=RESTART)
    assert await trade_ids(first) == list(range(1, 1_201))
    (position,) = await first.query("InvestorPosition")
    assert (position["Position"], position["OpenVolume"], position["YdPosition"]) == (1_200, 1_200, 0)
    first.call("Release")

    await fill(desk, 2)
    resumed = await desk.logged_in(mode=RESUME)
    assert await trade_ids(resumed) == [1_201, 1_202]
    assert (await resumed.query("InvestorPosition"))[0]["OpenVolume"] == 1_202
    resumed.call("Release")

    await fill(desk)
    quick = await desk.logged_in(mode=QUICK)
    await fill(desk)
    assert await trade_ids(quick) == [1_204]


@pytest.mark.parametrize("has_events", [True, False], ids=["from events", "after a reset"])
async def test_a_reconnection_repeats_and_misses_nothing(desk: Desk, has_events: bool) -> None:
    ada = await desk.logged_in()
    await fill(desk)
    resting = ada.insert()
    await ada.until(lambda: any(one.row["OrderStatus"] == "3" for one in ada.all("OnRtnOrder")))
    assert await trade_ids(ada) == [1]
    await desk.stop_front()
    await fill(desk)
    await desk.settle()
    await fill(desk)
    if not has_events:
        desk.node.hub.private.of(desk.rest.user_id).kept.clear()
    await desk.start_front()
    day = ada.login["TradingDay"]
    await ada.log_in()
    assert ada.login["TradingDay"] > day
    positions = await ada.query("InvestorPosition")
    assert [(row["Position"], row["YdPosition"]) for row in positions] == [(2, 2), (1, 0)]
    assert [one.row["OrderStatus"] for one in ada.all("OnRtnOrder") if one.row["OrderRef"] == resting] == ["5"]
    assert await trade_ids(ada) == [2, 3]


async def test_a_running_program_gets_no_failed_login_while_its_user_is_frozen(desk, monkeypatch):
    """vn.py's CTP gateway never repeats a failed login."""
    monkeypatch.setattr("api.ctp.front.trader.SUSPENDED_RETRY_S", 0)
    user_id, _ = await desk.node.add_trader("bea")
    bea = desk.connect()
    await bea.log_in("bea")
    await bea.query("InvestorPosition")
    await desk.node.apply(SetUserStatus(user_id, int(UserStatus.FROZEN)))
    await bea.take("OnFrontDisconnected")
    await bea.take("OnFrontConnected")
    bea.call("ReqUserLogin", {"UserID": "bea", "Password": PASSWORD, "BrokerID": "9999"}, 99)
    await bea.until(lambda: bea.all("OnFrontDisconnected") or bea.all("OnRspUserLogin"))
    assert not bea.all("OnRspUserLogin")
    await desk.node.apply(SetUserStatus(user_id, int(UserStatus.ACTIVE)))
    await bea.log_in("bea")


async def test_a_cursor_from_before_a_restore_hides_no_trade(desk: Desk) -> None:
    ada = await desk.logged_in()
    await fill(desk)
    assert await trade_ids(ada) == [1]
    await desk.stop_front()
    identity.renew(desk.node.machine)
    await fill(desk)
    resumed = Cursor.resumed

    def further_on(*arguments):
        """Return the cursor of a lost history, which had as many events as this one, and a longer log."""
        cursor = resumed(*arguments)
        cursor.event_seq = desk.node.hub.private.of(desk.rest.user_id).seq
        cursor.log_index += 1_000
        return cursor

    with mock.patch.object(Cursor, "resumed", further_on):
        await desk.start_front()
        await ada.log_in()
    await fill(desk)
    assert await trade_ids(ada) == [2, 3]
    assert len(ada.all("OnRtnTradingNotice")) == 1

    identity.renew(desk.node.machine)  # now while the program is connected
    for session in list(desk.node.hub.sockets):
        session.broken()
    await fill(desk)
    await ada.until(lambda: len(ada.all("OnRtnTradingNotice")) == 2)
    assert await trade_ids(ada) == [4]


async def test_an_older_front_continues_from_a_cursor_with_an_identity(desk: Desk) -> None:
    ada = await desk.logged_in()
    await fill(desk)
    assert await trade_ids(ada) == [1]
    await desk.stop_front()
    await fill(desk)
    with (
        mock.patch.object(Cursor, "resumed", lambda greeting, *_: Cursor(*map(int, greeting.cursor.split()))),
        mock.patch("api.ctp.front.flow.tag_of", return_value=0),
    ):
        await desk.start_front()
        await ada.log_in()
    assert await trade_ids(ada) == [2]


async def test_no_order_stays_submitting_after_the_front_dies(desk: Desk) -> None:
    ada = await desk.logged_in()
    session = ada.login["SessionID"]
    await desk.quote(SELL, 7_000, 10)
    with desk.node.holding() as held:
        executed = ada.insert(LimitPrice=70_000.0)
        await ada.until(lambda: len(held) == 1)
        late = f"{int(executed) + 1:>12}"
        ada.insert(LimitPrice=70_000.0, OrderRef="")
        await ada.until(lambda: len(held) == 2)
        never_read = ada.insert(LimitPrice=70_000.0)
        invalid = ada.insert(InstrumentID="none")
        await desk.stop_front()
        proposal = held.pop(1)
        del held[1:]
    await ada.take("OnFrontDisconnected")
    assert ada.call("ReqOrderInsert", {}) == -1
    await desk.start_front()
    await ada.until(lambda: ada.all("OnFrontConnected"))
    assert ada.call("ReqOrderInsert", {}) == -1  # it would be filed under the old session
    await ada.log_in()

    def final() -> dict[str, tuple[int, str, str]]:
        rows = [one.row for one in ada.all("OnRtnOrder")]
        return {row["OrderRef"]: (row["SessionID"], row["OrderStatus"], row["OrderSubmitStatus"]) for row in rows}

    lost = dict.fromkeys((late, never_read, invalid), (session, "5", "4"))
    await ada.until(lambda: final() == lost | {executed: (session, "0", "3")})
    proposal()  # the first copy arrives after the program was told that it is lost
    await fill(desk)
    assert await trade_ids(ada) == [1, 2]
    assert (await desk.rest.positions(desk.account))[0].volume_long == 2

    await desk.stop_front(), await desk.start_front(), await ada.log_in()
    await ada.has_no_more()


@pytest.mark.parametrize("arrives", ["during the login", "after the rejection"])
async def test_a_conditional_order_that_outlives_the_front_ends_once(desk: Desk, arrives: str) -> None:
    ada, delayed, begin = await desk.logged_in(), [], TradingSocket.begin
    place = desk.rest.place_conditional

    async def delay(_: TrioClient, *arguments: object, **options: object) -> None:
        delayed.append(partial(place, *arguments, **options))
        await trio.sleep_forever()

    async def overtake(socket: TradingSocket, orders: list) -> object:
        if arrives == "during the login":
            await delayed[0]()
        return await begin(socket, orders)

    with mock.patch.object(TrioClient, "place_conditional", delay):
        reference = ada.insert(ContingentCondition="6", StopPrice=70_100.0)
        await ada.until(lambda: delayed)
    await desk.stop_front(), await desk.start_front()
    with mock.patch.object(TradingSocket, "begin", overtake):
        await ada.log_in()
        await ada.until(lambda: ada.all("OnRtnOrder"))
    if arrives == "after the rejection":
        assert [(row["OrderRef"], row["OrderStatus"]) for row in await ada.rows("OnRtnOrder", 2)][1] == (reference, "5")
        with pytest.raises(Conflict):
            await delayed[0]()
    else:
        assert await ada.states(1) == "b"
    await ada.has_no_more()


async def test_a_rejection_that_died_with_the_front_is_reported(desk: Desk) -> None:
    ada = await desk.logged_in()
    with desk.node.holding() as held:
        reference = ada.insert(CombOffsetFlag="3")  # there is nothing to close
        await ada.until(lambda: held)
        await desk.stop_front()
    await desk.start_front()
    await ada.log_in()
    _, row = await ada.rows("OnRtnOrder", 2)
    assert (row["OrderRef"], row["OrderStatus"], row["OrderSubmitStatus"]) == (reference, "5", "4")
    assert LOST_TEXT not in row["StatusMsg"]
    await desk.stop_front(), await desk.start_front(), await ada.log_in()
    await ada.has_no_more()


async def test_a_failover_is_invisible(tmp_path: Path, compiler: None) -> None:
    async with open_desk(tmp_path, 3) as desk:
        ada = await desk.logged_in()
        await desk.quote(SELL, 7_000, 40)
        for number in range(40):
            ada.insert(LimitPrice=70_000.0)
            await trio.sleep(0.002)
            if number == 20:
                await desk.cluster.stop(desk.node.name)
        await ada.until(lambda: len(ada.all("OnRtnTrade")) >= 40)
        assert await trade_ids(ada) == list(range(1, 41))
        assert not ada.all("OnFrontDisconnected")


@pytest.mark.slow
async def test_an_order_sent_without_a_majority_ends_once(tmp_path: Path, compiler: None) -> None:
    async with open_desk(tmp_path, 3) as desk:
        ada = await desk.logged_in()
        await desk.quote(SELL, 7_000, 5)
        followers = [node.name for node in await desk.cluster.followers()]
        for name in followers:
            await desk.cluster.stop(name)
        ada.insert(LimitPrice=70_000.0)
        await ada.take("OnFrontDisconnected")
        for name in followers:
            await desk.cluster.start(name)
        await desk.rest.me()
        await ada.log_in()

        def endings() -> list[int]:
            """Return the lots of each final state. The order is refused if the node knew that it had no majority."""
            states = [one.row for one in ada.all("OnRtnOrder") if one.row["OrderStatus"] in "05"]
            return [row["VolumeTraded"] for row in states] + [0 for one in ada.all("OnRspOrderInsert") if one.error]

        await ada.until(endings)
        (lots,) = endings()
        assert len(await trade_ids(ada)) == lots == (await desk.rest.trades(desk.account)).total
