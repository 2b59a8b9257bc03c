"""`qaexchange market play` and its controls, and the preparation of `qaexchange up --play`."""

from __future__ import annotations

import dataclasses
import io
import json
import re
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
import trio
from rich.console import Console

from node.cli import main
from node.cli.operations import up, up_play
from node.cli.operations.up_play import PlayRequest
from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceClock, RaiseRules, RemoveImport, SetGenerator, SetPace, StartPlayback
from node.exchange.events import BarsImported, CommandRejected, InstrumentSettled
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from node.host.config import default
from node.host.config.loader import load_config
from node.host.errors import OperatorError
from node.host.status.cluster_status import NodeView
from node.ops.local.cluster import LocalCluster
from node.prices.playback import files, opening
from node.prices.playback.files import Manifest, Moment
from node.recordings.options import ReadOptions
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER, Node, client
from tests.node.cli.test_client_commands import Type, typed  # noqa: F401 (a fixture)
from tests.node.prices.playback import ticks
from tests.node.server.tasks.market.test_player import Exchange, virtual_time  # noqa: F401 (a fixture)


async def test_up_starts_no_stopped_generator_during_a_recording(node: Node) -> None:  # noqa: F811
    async def look() -> SimpleNamespace:
        async with client(node) as http:
            view = (await http.get("/api/cluster")).json()["data"]
        return SimpleNamespace(views=[msgspec.convert(view, NodeView)])

    await node.raise_rules()
    for command, simulates in [
        (AdvanceClock(), True),
        (StartPlayback("0" * 64, "ticks", [COPPER], 10**18, 2 * 10**18, False, 1_000), False),
        (SetGenerator(True, 7), True),
    ]:
        await node.apply(command)
        output = io.StringIO()
        assert await up._may_simulate(SimpleNamespace(look=look), Console(file=output)) == simulates
        assert ("recording" in output.getvalue()) != simulates


@pytest.mark.integration
async def test_play_step_trade_and_stop(
    typed: Type,  # noqa: F811
    node: Node,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    nursery: trio.Nursery,
) -> None:
    path = str(ticks.one_day(tmp_path))
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    await typed("market playback", says="No recording is being played")
    await typed("market pause", status=1, says="RULES_NOT_RAISED")
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), AdvanceClock())
    nursery.start_soon(node.context.market.player.run)
    await typed("market pause", status=1, says="no recording is being played")
    await typed("market speed 0", status=2, says="from 0.001 to 100000, or max")
    await typed("market step soon", status=2, says="such as 10s")

    await typed("market play --on cu2701 --paused --speed 10x", path, says="rubber.csv (SHFE.cu2701): paused at")
    await typed("market step 70s", says="paused at 2021-03-09 21:00:09, speed 10x")
    book = json.loads(await typed("market book cu2701 --json"))
    assert len(book["bids"]) >= 5
    assert abs(book["bids"][0]["price"] - 70_000) < 200
    passive = await typed(f"order submit sell 1 cu2701 --json -p {book['bids'][0]['price'] + 10}")
    await typed(f"order submit buy 1 cu2701 -p {book['bids'][0]['price'] - 10}", says="Accepted")
    await typed("order cancel O0000000002")
    await typed("market speed max", says="paused at 2021-03-09 21:00:09, full speed")
    await typed("market step 30s", says="paused at")
    await typed(f"order show {json.loads(passive)['order_id']}", says="Filled")
    await typed("market stop", says="ended at")
    assert json.loads(await typed("market book cu2701 --json"))["bids"] == []

    async with client(node, root) as http:
        (trade,) = (await http.get("/admin/market/trades")).json()["data"]["trades"]
    assert (trade["buy_account_id"], trade["sell_order_id"], trade["direction"]) == ("MARKET", "O0000000001", "BUY")
    await typed(f"correct bust SHFE.cu2701 {trade['trade_id']} --reason test --yes", says="fee refund 17.5")

    async with client(node, root) as http:
        for name, instruments in (("everything", []), ("copper", ["cu"])):
            await http.post("/admin/contests", json={"name": name, "capital": 1_000, "instruments": instruments})
    started = json.loads(await typed("market play --paused --json", path))
    assert started["warning"].startswith(f"contest K2 cannot trade {ticks.RUBBER}")
    await typed("market playback", says=f"({ticks.RUBBER}): paused")
    await typed("market resume", says="playing")
    await typed("market play --paused --blind", path, says="hidden recording (SHFE.xa1): paused at 2050-")
    await typed("market step 70s")
    await typed("market play --paused --blind", path, says="hidden recording (SHFE.xb1): paused at 2050-")


@pytest.mark.integration
def test_up_gives_each_recording_its_own_exchange(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    config, path = LocalCluster.temporary(tmp_path / "exchange").config, ticks.one_day(tmp_path)
    monkeypatch.setenv(up_play.DATA_DIR, "")
    earlier = ticks.write(tmp_path / "earlier.csv", ticks.day_rows("20210309", "20210308", 13_980, 14_000))
    asked = PlayRequest(files=[path], options=ReadOptions(), history=[earlier, path], speed=10)
    own = up_play.prepare(config, asked)
    assert own.data_dir.parent == config.data_dir and not opening.is_requested(config)
    store, start = opening.store_of(own, "n3"), opening.commands(own, "n3")[0]
    assert (start.speed, opening.requested_pace(own.data_dir)) == (10_000, None)
    (history,) = files.decode(store.read(start.recording), Manifest).history
    imported = [decode_command(raw) for raw in files.decode(store.read(history), list[bytes])]
    assert [day for day, _ in imported[-1].days] == [20210309]

    (own.data_dir / "kept").touch()
    assert (up_play.prepare(config, asked).data_dir / "kept").exists()
    assert "Continuing the exchange" in capsys.readouterr().out
    assert opening.requested_pace(own.data_dir) == SetPace(0, 10_000)
    again = PlayRequest(files=[path], options=ReadOptions(), history=[earlier, path], restart=True)
    assert not (up_play.prepare(config, again).data_dir / "kept").exists()
    with pytest.raises(
        OperatorError, match=r"the --history files have no data for SHFE\.ru2105 before the first day to play, 20210310"
    ):
        up_play.prepare(config, PlayRequest(files=[path], options=ReadOptions(), history=[path]))


@pytest.mark.integration
async def test_ticks_played_with_bars_become_such_bars(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Otherwise the ticks would show where the bar will close, while its book still stands at the open."""
    config, store = load_config(default.path(), {}), Exchange(tmp_path).store
    bars = tmp_path / "ru2109.csv"
    rows = (f"2021-03-10 14:{minute:02}:00,14000,14010,13990,14005,7" for minute in range(0, 60, 5))
    bars.write_text("\n".join(["datetime,open,high,low,close,volume", *rows]))
    asked = PlayRequest(files=[bars, ticks.one_day(tmp_path)], options=ReadOptions(stamped="begin"))

    def trades(request: PlayRequest) -> dict[str, dict[int, int]]:
        """Return the lots that each contract trades at each time."""
        found: dict[str, dict[int, int]] = {}
        for part in files.decode(store.read(up_play.pack(config, request, store)), Manifest).parts:
            for time_ns, snapshots in files.decode(store.read(part.digest), list[Moment]):
                for one in (one for one in snapshots if one.trades):
                    found.setdefault(one.instrument_id, {})[time_ns] = sum(lots for _, lots, _ in one.trades)
        return found

    fast, slow = map(trades(asked).get, (ticks.RUBBER, "SHFE.ru2109"))
    assert [time_ns for time_ns in fast if time_ns >= min(slow)] == list(slow)[-2:]
    assert "SHFE.ru2105 plays as 5m bars" in capsys.readouterr().out
    recorded = trades(dataclasses.replace(asked, mixed=True))[ticks.RUBBER]
    assert (len(recorded), sum(recorded.values())) == (81, sum(fast.values()))
    assert "Warning: SHFE.ru2105 has ticks, but SHFE.ru2109 has 5m bars." in capsys.readouterr().out


@pytest.mark.integration
async def test_blind_recordings_that_differ_only_in_their_level_look_the_same(tmp_path: Path) -> None:
    """Limits are a known share of the real price, and each day's open interest is published."""
    config, store, digests = load_config(default.path(), {}), Exchange(tmp_path).store, set()
    for price, interest in ((60_000, 5_000), (85_000, 7_777)):
        (path := tmp_path / "bars.csv").write_text(
            "symbol,date,open,high,low,close,volume,open_interest,upper_limit,lower_limit\n"
            f"cu2405,2024-03-05,{price},{price + 500},{price - 500},{price + 100},900,{interest},"
            f"{price * 11 // 10},{price * 9 // 10}\n"
        )
        digests.add(up_play.pack(config, PlayRequest(files=[path], options=ReadOptions(), blind=True), store))
    assert len(digests) == 1


@pytest.mark.integration
async def test_a_blind_exchange_never_learns_what_it_plays(
    tmp_path: Path,
    virtual_time: trio.abc.Clock,  # noqa: F811
) -> None:
    config, exchange = load_config(default.path(), {}), Exchange(tmp_path)
    days = [
        ticks.day_rows("20210310", "20210309", 14_000, 14_015),
        ticks.day_rows("20210310", "20210309", 14_300, 14_290, code="ru2109"),
    ]
    earlier = ticks.write(tmp_path / "earlier.csv", ticks.day_rows("20210309", "20210308", 13_980, 14_000))
    path = ticks.write(tmp_path / "rubber.csv", *days)
    asked = PlayRequest(files=[path], options=ReadOptions(), history=[earlier], blind=True)
    digest = up_play.pack(config, asked, exchange.store)
    assert digest == up_play.pack(config, asked, exchange.store), "the same command continues the exchange"
    exchange.start(digest)
    await exchange.finish()
    assert not exchange.of_kind(CommandRejected)
    settled = [
        (one.trading_day, one.instrument_id, one.close_ticks * 5, one.volume, one.settlement_ticks * 5)
        for one in exchange.of_kind(InstrumentSettled)
    ]
    lasts = [day[-1].split(",") for day in days]
    assert settled == [
        (20500105, name, int(row[2]) + 11_000, int(row[7]), int(row[10]) + 11_000)
        for name, row in zip(("SHFE.xa1", "SHFE.xa2"), lasts, strict=True)
    ]
    assert list(exchange.machine.imports.contracts["SHFE.xa1"].periods) == [20500104]
    # Every protocol and the history are built from the commands in these files.
    manifest = files.decode(exchange.store.read(digest), Manifest)
    imports = [
        decode_command(raw) for one in manifest.history for raw in files.decode(exchange.store.read(one), list[bytes])
    ]
    parts = [files.decode(exchange.store.read(part.digest), list[Moment]) for part in manifest.parts]
    text = re.sub("[0-9a-f]{64}", "", repr((manifest, imports, parts)))
    assert not re.findall(r"'ru'|ru21|rubber|橡胶|\b202103|\b16\d{17}\b|\b280\d\b|\b1(?:39|40)\d\d0000\b", text)


@pytest.mark.parametrize(("words", "says"), [("--speed 3", "need --play"), ("--plya x", "No such option: --plya")])
def test_up_rejects_stray_options(words: str, says: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["up", *words.split()]) == 2
    assert says in capsys.readouterr().err


async def test_a_new_leader_does_not_bring_removed_history_back(
    tmp_path: Path,
    virtual_time: trio.abc.Clock,  # noqa: F811
) -> None:
    exchange = Exchange(tmp_path)
    earlier = ticks.write(tmp_path / "earlier.csv", ticks.day_rows("20210309", "20210308", 13_980, 14_000))
    asked = PlayRequest(files=[ticks.one_day(tmp_path)], options=ReadOptions(), history=[earlier])
    exchange.start(up_play.pack(load_config(default.path(), {}), asked, exchange.store), paused=True)
    async with exchange.playing():
        await exchange.until(lambda: exchange.of_kind(BarsImported))
    assert exchange.do(RemoveImport(ticks.RUBBER, 0, 0))[0].days == 1
    exchange.player._prepared = ""
    async with exchange.playing():
        await exchange.step(1)
    assert not exchange.machine.imports.contracts[ticks.RUBBER].periods
