"""The contest routes: who sees what, leaderboards, and entering a roster safely."""

from __future__ import annotations

import csv
from typing import Any

import pytest

from api.context import shared_standings
from node.exchange.admin import contest_suspensions
from node.exchange.commands import AdvanceClock, PlaceOrder, PlaySnapshot, SetSettlementPrices, SettleDay, StartPlayback
from node.exchange.types import InstrumentStatus, Role
from tests.api.exchange import COPPER, PASSWORD, Node, client

CUP = "/admin/contests/K1"
BOARD = "/api/contests/K1/leaderboard"


async def ask(node: Node, user: str, method: str, path: str, status: int = 200, **body: Any) -> Any:
    async with client(node, user) as http:
        response = await http.request(method, path, json=body if method != "GET" else None)
    assert response.status_code == status, response.text
    return response.json()["data" if status == 200 else "error"]


@pytest.fixture
async def root(node: Node) -> str:
    return (await node.add_trader("root", role=Role.ADMIN, cash=0))[0]


async def open_cup(node: Node, root: str) -> list[dict[str, Any]]:
    """Open a contest of three, in which Ada buys one lot from Bo."""
    await node.raise_rules()
    await node.apply(AdvanceClock())
    await ask(node, root, "POST", "/admin/contests", name="cup", capital=100_000)
    entrants = [
        await ask(
            node, root, "POST", f"{CUP}/entrants", username=number, student_number=number, name=name, password=PASSWORD
        )
        for number, name in (("007", "Ada"), ("008", "=Bo"), ("009", "陈静"))
    ]
    await ask(node, root, "POST", f"{CUP}/open")
    await node.apply(
        *(PlaceOrder(entrants[at]["account_id"], COPPER, way, 0, 1, 0, 7_000) for at, way in enumerate((1, -1)))
    )
    return entrants


def ranks(board: dict[str, Any], field: str = "profit") -> list[tuple[int, str, float]]:
    return [(one["rank"], one["name"], one[field]) for one in board["standings"]]


async def test_no_contest_command_is_logged_before_the_upgrade(node: Node, root: str) -> None:
    index = node.machine.index
    error = await ask(node, root, "POST", "/admin/contests", 422, name="cup", capital=1)
    assert (error["name"], node.machine.index) == ("RULES_NOT_RAISED", index)


async def test_the_leaderboard_live_by_day_and_final(node: Node, root: str) -> None:
    await open_cup(node, root)
    assert ranks(await ask(node, root, "GET", BOARD)) == [(1, "Ada", -17.5), (1, "=Bo", -17.5), (None, "陈静", 0)]
    for ticks in (7_100, 6_980):
        day = node.machine.trading_day
        await node.apply(SetSettlementPrices(day, [(COPPER, ticks)]), SettleDay(day))
    first, second = (await ask(node, root, "GET", BOARD))["days"]
    assert ranks(await ask(node, root, "GET", f"{BOARD}?day={first}"))[0] == (1, "Ada", 4_982.5)
    assert ranks(await ask(node, root, "GET", f"{BOARD}?day={second}"), "day_profit")[0] == (1, "=Bo", 6_000)
    await ask(node, root, "GET", f"{BOARD}?day=2020-01-01", 404)
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    assert [profit for _, _, profit in ranks(await ask(node, root, "GET", BOARD))] == [0, 0, 0]
    async with client(node, root) as http:
        lines = (await http.get(f"{CUP}/result?round=1&language=zh")).content.decode("utf-8-sig").splitlines()
    assert lines[0].startswith("名次,学号,姓名")
    assert lines[1] == '1,"=""008""",\'=Bo,"=""008""",0.9825,100982.5,982.5,0.9825,0.0175,1,1'


@pytest.mark.integration
async def test_entrants_see_names_but_no_logins_and_others_see_nothing(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    (seen,) = (await ask(node, ada["user_id"], "GET", "/api/contests"))["contests"]
    assert seen["account_id"] == ada["account_id"]
    board = await ask(node, ada["user_id"], "GET", BOARD)
    assert [(one["username"], one["student_number"]) for one in board["standings"]] == [
        ("007", "007"), (None, None), (None, None),
    ]  # fmt: skip
    for method, part in (("GET", "entrants"), ("GET", "result"), ("GET", "pairs"), ("POST", "finish")):
        await ask(node, ada["user_id"], method, f"{CUP}/{part}", 403)
    outsider, _ = await node.add_trader("eve")
    assert await ask(node, outsider, "GET", "/api/contests") == {"contests": []}
    await ask(node, outsider, "GET", BOARD, 404)


async def test_entrants_who_trade_with_each_other_are_listed_once(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    _, other = await node.add_trader("eve")
    await node.apply(
        PlaceOrder(other, COPPER, -1, 0, 1, 0, 7_000), PlaceOrder(ada["account_id"], COPPER, 1, 0, 1, 0, 7_000)
    )
    (pair,) = (await ask(node, root, "GET", f"{CUP}/pairs"))["pairs"]
    assert [(pair[side]["name"], pair[side]["share"]) for side in ("first", "second")] == [("=Bo", 1), ("Ada", 0.5)]


async def test_pairs_are_listed_by_the_money_that_moved_also_with_outsiders(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    _, second = await node.add_trader("second")
    _, maker = await node.add_trader("maker")
    for buyer, seller, price in ((second, ada["account_id"], 7_100), (ada["account_id"], maker, 7_000)):
        await node.apply(PlaceOrder(seller, COPPER, -1, 0, 1, 0, price), PlaceOrder(buyer, COPPER, 1, 0, 1, 0, price))
    for percent, expected in (
        (5, [("Ada", "second", False, 5_000), ("=Bo", "Ada", True, 0)]),
        (6, [("=Bo", "Ada", True, 0)]),
    ):
        found = (await ask(node, root, "GET", f"{CUP}/pairs?moved_percent={percent}"))["pairs"]
        seen = [
            (one["first"]["name"], one["second"]["name"], one["second"]["is_entrant"], one["moved"]) for one in found
        ]
        assert seen == expected


async def test_a_provisional_result_is_corrected_and_the_rounds_are_totalled(node: Node, root: str) -> None:
    ada, bo, _ = await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/entrants", username="009", name="Ada", student_number="009", group="A")
    assert (await ask(node, root, "POST", f"{CUP}/finish"))["provisional"]
    await ask(
        node, root, "POST", "/admin/corrections/cash", account_id=ada["account_id"], amount=1_000, reason="outage"
    )
    await ask(node, root, "POST", f"{CUP}/entrants/{bo['user_id']}/disqualify", reason="copied")
    board = await ask(node, ada["user_id"], "GET", BOARD)
    fields = ("rank", "name", "tag", "group", "profit", "adjustment", "disqualified", "reason")
    assert board["provisional"] and [tuple(one[field] for field in fields) for one in board["standings"]] == [
        (1, "Ada", "…07", "", 982.5, 1_000, False, None), (None, "=Bo", "", "", -17.5, 0, True, None),
        (None, "Ada", "…09", "A", 0, 0, False, None),
    ]  # fmt: skip
    async with client(node, root) as http:
        saved = await http.get(f"{CUP}/result")
    assert "provisional" in saved.headers["Content-Disposition"] and ",1,1,,,copied" in saved.text
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    await ask(node, root, "POST", f"{CUP}/open")
    new = (await ask(node, root, "GET", f"{CUP}/entrants"))["entrants"]
    await node.apply(
        *(PlaceOrder(new[at]["account_id"], COPPER, way, 0, 1, 0, 7_000) for at, way in enumerate((1, -1)))
    )
    await ask(node, root, "POST", f"{CUP}/finish")
    totals = (await ask(node, ada["user_id"], "GET", "/api/contests/K1/totals"))["totals"]
    assert [(one["rank"], one["username"], one["group"], one["profit"], one["scores"]) for one in totals] == [
        (1, "007", "", 965, [0.009825, -0.000175]), (2, None, "", -35, [-0.000175] * 2), (None, None, "A", 0, [0, 0]),
    ]  # fmt: skip


async def test_totals_mark_the_rounds_without_a_trade(node: Node, root: str) -> None:
    await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    await ask(node, root, "POST", f"{CUP}/entrants", username="010", name="Late", password=PASSWORD)
    await ask(node, root, "POST", f"{CUP}/open")
    _, bo, _, late = (await ask(node, root, "GET", f"{CUP}/entrants"))["entrants"]
    await node.apply(
        PlaceOrder(bo["account_id"], COPPER, 1, 0, 1, 0, 7_000),
        PlaceOrder(late["account_id"], COPPER, -1, 0, 1, 0, 7_000),
    )
    await ask(node, root, "POST", f"{CUP}/finish")
    totals = (await ask(node, root, "GET", "/api/contests/K1/totals"))["totals"]
    skipped = [(total["name"], total["skipped_rounds"]) for total in totals]
    assert skipped == [("Ada", [2]), ("Late", [1]), ("=Bo", []), ("陈静", [1, 2])]
    async with client(node, root) as http:
        files = [await http.get(f"{CUP}/totals{query}") for query in ("", "?skipped_rounds=true")]
    plain, marked = (list(csv.reader(file.content.decode("utf-8-sig").splitlines())) for file in files)
    assert plain[0][-1] == "Round 2 (%)", "programs read the rest of a row as scores"
    assert [row[:-1] for row in marked] == plain
    assert [row[-1] for row in marked] == ["Skipped rounds", "Round 2", "Round 1", "", "Round 1, Round 2"]


async def test_a_recording_waits_during_a_pause(node: Node, root: str) -> None:
    await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/reset", round=1)  # no recording starts while entrants hold positions
    await ask(node, root, "POST", f"{CUP}/open")
    await node.apply(StartPlayback("0" * 64, "ticks", [COPPER], 10**18, 2 * 10**18, False, 1_000))
    for action, body, playing in (("pause", {}, False), ("open", {}, True), ("pause", {"halt_market": False}, True)):
        await ask(node, root, "POST", f"{CUP}/{action}", **body)
        assert node.machine.playback.running == playing
        assert (node.machine.instruments[COPPER].status == InstrumentStatus.ACTIVE) == playing


async def test_a_recording_pauses_before_the_halt(node: Node, root: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A snapshot that is played between the two commands would be lost."""
    await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    await node.apply(StartPlayback("0" * 64, "ticks", [COPPER], 10**18, 2 * 10**18, False, 1_000))
    await ask(node, root, "POST", f"{CUP}/pause", 409)  # not started
    await ask(node, root, "POST", f"{CUP}/open")
    await ask(node, root, "POST", f"{CUP}/pause", 409, round=1)
    assert node.machine.playback.running
    halt_market = contest_suspensions.halt_market
    running = []

    def observed(state, contest, events):
        running.append(state.playback.running)
        halt_market(state, contest, events)

    monkeypatch.setattr(contest_suspensions, "halt_market", observed)
    await ask(node, root, "POST", f"{CUP}/pause")
    assert running == [False]


async def test_lifting_a_halt_restarts_the_recording_and_keeps_the_class_paused(node: Node, root: str) -> None:
    await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    await ask(node, root, "POST", f"{CUP}/open")
    await node.apply(StartPlayback("0" * 64, "ticks", [COPPER], 10**18, 2 * 10**18, False, 1_000))
    for halts in (True, False):
        contest = await ask(node, root, "POST", f"{CUP}/pause", halt_market=halts)
        assert (contest["status"], contest["halts_market"]) == ("paused", halts)
        assert node.machine.playback.running != halts


async def test_a_roster_that_gains_numbers_or_family_names_creates_no_second_user(node: Node, root: str) -> None:
    await open_cup(node, root)

    async def paste(text):
        (row,) = (await ask(node, root, "POST", f"{CUP}/read-roster", text=text))["rows"]
        fields = {key: row[key] for key in ("username", "name", "student_number", "group")}
        if row["status"] == "new":
            fields["password"] = "correct horse 7"
        await ask(node, root, "POST", f"{CUP}/entrants", **fields)
        return row["username"], row["status"]

    for first, later in [
        ("张三", "学号,姓名\n2024001,张三"),
        ("编号,姓名\n101,李四", "编号,学号/工号,姓名\n101,2024002,李四"),
        ("名字\n小五", "名字,姓氏\n小五,王"),
    ]:
        username, _ = await paste(first)
        assert [await paste(later), await paste(later)] == [(username, "entered")] * 2
    assert await paste("学号,姓名\n2024009,张三") == ("2024009", "new")
    await paste("姓名,班级\n赵六,1班")
    for doubtful in ("学号,姓名,班级\n2024004,赵六,2班", "学号,姓名\n2024004,赵六\n2024005,赵六"):
        read = await ask(node, root, "POST", f"{CUP}/read-roster", text=doubtful)
        assert {row["status"] for row in read["rows"]} == {"new"}
        assert "has this name already" in read["warnings"][0]["message"]
    assert await paste("学号/工号,姓名\n2024010,张三") == ("2024010", "new"), "the first 张三 has another number"


async def test_a_second_roster_warns_before_it_renames_or_doubles_a_student(node: Node, root: str) -> None:
    await open_cup(node, root)
    student = {"username": "0240301", "student_number": "0240301", "name": "张三"}
    await ask(node, root, "POST", f"{CUP}/entrants", password="correct horse 7", **student)
    for rows, warns in [
        ("0240301,赵六", True),
        ("240301,张三", True),
        ("240301,张叁", True),
        ("0240310,张三", True),
        ("0240301,张三\n0240310,张三", False),
        ("0240302,李四", False),
    ]:
        read = await ask(node, root, "POST", f"{CUP}/read-roster", text=f"学号,姓名\n{rows}")
        assert len(read["warnings"]) == warns, rows
        assert all("0240301 张三" in one[key] for one in read["warnings"] for key in ("message", "message_zh"))


async def test_the_risk_list_can_show_one_class(node: Node, root: str) -> None:
    await open_cup(node, root)
    entrants = (await ask(node, root, "GET", f"{CUP}/entrants"))["entrants"]
    listed = await ask(node, root, "GET", "/admin/risk/accounts?contest_id=K1")
    assert [row["username"] for row in listed["accounts"]] == [one["username"] for one in entrants]
    assert 0 < listed["total"] < len(node.machine.accounts)


async def test_a_roster_tells_new_users_from_existing_ones(node: Node, root: str) -> None:
    await open_cup(node, root)
    await node.add_trader("010")
    read = await ask(node, root, "POST", f"{CUP}/read-roster", text="007\tAda\n010\t李娜\n011\t王芳")
    assert [row["status"] for row in read["rows"]] == ["entered", "existing", "new"]
    users = len(node.machine.users)
    await ask(node, root, "POST", f"{CUP}/entrants", 409, username="010", name="李娜", password=PASSWORD)
    await ask(
        node, root, "POST", f"{CUP}/entrants", 409, username="x", name="X", student_number="007", password=PASSWORD
    )
    assert len(node.machine.users) == users
    once = {"username": "011", "name": "王芳", "password": PASSWORD, "request_id": "once"}
    first, again = [await ask(node, root, "POST", f"{CUP}/entrants", **once) for _ in range(2)]
    assert first == again


async def test_after_a_reset_the_new_account_is_the_only_one(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    user = ada["user_id"]
    await ask(node, root, "POST", f"{CUP}/reset", round=1)
    await ask(node, root, "POST", f"{CUP}/open")
    order = {
        "user_id": user,
        "instrument_id": COPPER,
        "direction": "BUY",
        "offset": "OPEN",
        "volume": 1,
        "price": 69_000,
    }
    placed = await ask(node, user, "POST", "/api/order/submit", **order)
    listed = (await ask(node, user, "GET", f"/api/user/{user}/accounts"))["accounts"]
    assert [one["account_id"] for one in listed] == [placed["account_id"]] != [ada["account_id"]]
    assert node.machine.accounts[ada["account_id"]].liquidating and node.hub.changes.notices.recent(user) == []


@pytest.mark.integration
async def test_only_those_who_may_see_users_get_names_in_rankings(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    for user, names in ((root, {"Ada", "=Bo"}), (ada["user_id"], {None})):
        ranked = (await ask(node, user, "GET", "/api/data/statistics/rankings"))["rankings"]
        assert {one["real_name"] for one in ranked} == names
    (found,) = (await ask(node, root, "GET", "/admin/accounts?search=陈"))["accounts"]
    assert found["username"] == "009"


async def test_only_those_who_may_see_users_get_names_in_the_risk_list(node: Node, root: str) -> None:
    ada, *_ = await open_cup(node, root)
    body = {"username": "risk", "password": "correct horse 7", "roles": ["RiskManager"]}
    manager = (await ask(node, root, "POST", "/admin/users", **body))["user_id"]
    for user, name in ((root, "Ada"), (manager, None)):
        rows = (await ask(node, user, "GET", "/admin/risk/accounts"))["accounts"]
        assert [row["owner_name"] for row in rows if row["account_id"] == ada["account_id"]] == [name]


async def test_the_statistics_count_entrants_orders(node: Node, root: str) -> None:
    ada = (await open_cup(node, root))[0]["account_id"]
    await node.apply(PlaySnapshot(COPPER, 1, [(6_998, 5)], [(7_002, 5)], []))
    await node.apply(PlaceOrder(ada, COPPER, 1, 0, 1, 0, 6_990))
    assert node.machine.instruments[COPPER].book.bids.count == 1
    day = await ask(node, root, "GET", "/admin/market/statistics")
    assert (day["total_orders"], day["total_bids"], day["total_asks"]) == (3, 2, 1)


async def test_an_entrant_who_logged_out_everywhere_has_still_logged_in(node: Node, root: str) -> None:
    ada = (await open_cup(node, root))[0]
    await ask(node, root, "POST", "/api/auth/login", username="007", password=PASSWORD)
    await ask(node, ada["user_id"], "POST", "/api/auth/logout")
    entrants = (await ask(node, root, "GET", f"{CUP}/entrants"))["entrants"]
    assert [one["logged_in"] for one in entrants] == [True, False, False]


async def test_the_top_is_the_start_of_the_whole_list_with_the_viewers_row(node: Node, root: str) -> None:
    entrants = await open_cup(node, root)
    await ask(node, root, "POST", f"{CUP}/entrants/{entrants[1]['user_id']}/disqualify", reason="copied")
    for viewer in (root, *(one["user_id"] for one in entrants)):
        whole = await ask(node, viewer, "GET", BOARD)
        rows = whole["standings"]
        for top in (1, 2, 100):
            own = [row for row in rows[top:] if viewer != root and row["account_id"]]
            board = await ask(node, viewer, "GET", f"{BOARD}?top={top}")
            assert board == whole | {"standings": rows[:top] + own}
    board = await ask(node, entrants[2]["user_id"], "GET", f"{BOARD}?top=2")
    private = [(row["username"], row["student_number"], row["reason"]) for row in board["standings"]]
    assert private == [(None, None, None), (None, None, None), ("009", "009", None)]
    await ask(node, root, "GET", f"{BOARD}?top=0", 400)
    outsider, _ = await node.add_trader("eve")
    await ask(node, outsider, "GET", f"{BOARD}?top=2", 404)


async def test_only_the_top_is_shared_and_only_for_a_while(node: Node, root: str, monkeypatch: Any) -> None:
    ada, bo, _ = await open_cup(node, root)

    async def trades(viewer: dict[str, Any], query: str) -> int:
        board = await ask(node, viewer["user_id"], "GET", BOARD + query)
        return board["standings"][0]["trades"]

    monkeypatch.setattr(shared_standings, "SHARED_NS", 10**15)
    assert await trades(ada, "?top=1") == 1
    await node.apply(
        PlaceOrder(ada["account_id"], COPPER, 1, 0, 1, 0, 7_000),
        PlaceOrder(bo["account_id"], COPPER, -1, 0, 1, 0, 7_000),
    )
    assert await trades(bo, "?top=1") == 1
    assert await trades(bo, "") == 2
    monkeypatch.setattr(shared_standings, "SHARED_NS", 0)
    assert await trades(bo, "?top=1") == 2
    monkeypatch.setattr(shared_standings, "SHARED_NS", 10**15)
    await ask(node, root, "POST", f"{CUP}/finish")
    assert (await ask(node, ada["user_id"], "GET", f"{BOARD}?top=1"))["kind"] == "final"
