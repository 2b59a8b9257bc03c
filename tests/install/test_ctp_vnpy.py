"""vn.py trades through its own CTP gateway: a stock strategy on recorded days, and six products on `up`."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from pathlib import Path
from signal import SIGSTOP
from typing import Any

import pytest
import tomlkit
import trio

from chaos.lab import clocks
from node.cli.operations import up_play
from node.cli.operations.up_play import PlayRequest
from node.ops.local.cluster import LocalCluster, loopback_nodes
from node.ops.local.ports import free_ports
from node.recordings.options import ReadOptions
from qaexchange import TrioClient
from tests.api.client.real import PASSWORD, trader
from tests.api.client.vnpy.test_vnpy import CTA_PACKAGES, PACKAGES
from tests.install.ctp_clients import install, install_vnpy_ctp
from tests.install.pythons import ENVIRON, ROOT
from tests.node.prices.playback import ticks
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.slow

CTP = (sys.executable, "-m", "node", "ctp")
DAYS = ("20210309", "20210310", "20210311")
SNAPSHOT_S = 20
PATIENCE_S = 200
LOGINS = ("合约信息查询成功", "行情服务器登录成功")  # what vn.py logs for trading and for market data


def day_rows(day: str) -> list[str]:
    """Return a day's first minutes and its last. Their closes form waves, and each reaches the close before it."""
    opening, rows, volume, turnover = datetime.strptime(f"{day} 09:00", "%Y%m%d %H:%M"), [], 0, 0
    minutes = [*range(48), 359]
    for minute in minutes:
        close = 14_000 + ticks.TICK * (0, 3, 4, 1, -3, -4)[minute % 6]
        for place, price in enumerate((14_030, 13_970, close)):
            moment = opening + timedelta(minutes=minute, seconds=SNAPSHOT_S * place + 1)
            volume, turnover = volume + 10, turnover + 10 * price * ticks.MULTIPLIER
            fields = (
                day, "ru2105", price, 14_000, 14_030, 14_030, 13_970, volume, turnover, 1_000,
                14_000 if (minute, place) == (minutes[-1], 2) else "", 14_880, 13_125, f"{moment:%H:%M:%S}", 0,
                price - ticks.TICK, 10, price + ticks.TICK, 10, day,
            )  # fmt: skip
            rows.append(",".join(map(str, fields)))
    return rows


@asynccontextmanager
async def started(*command: str | Path, **options: Any) -> AsyncIterator[trio.Process]:
    process = await trio.lowlevel.open_process(command, stdin=subprocess.PIPE, **options)
    try:
        yield process
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


class Trial:
    """Steps the recording, and compares vn.py's state with the exchange's."""

    def __init__(self, vnpy: trio.Process, admin: TrioClient, ada: TrioClient, account_id: str) -> None:
        self.vnpy, self.admin, self.ada, self.account_id = vnpy, admin, ada, account_id

    async def state(self, command: str = "") -> dict[str, Any]:
        await self.vnpy.stdin.send_all(f"{command}\n".encode())
        output = b""
        with trio.fail_after(PATIENCE_S):
            while not (line := re.search(rb'\{"time".*\n', output)):  # vn.py prints too
                output += (data := await self.vnpy.stdout.receive_some())
                assert data, f"vn.py has ended: {output}"
        return json.loads(line[0])

    async def until(self, condition: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
        deadline = trio.current_time() + PATIENCE_S
        while not condition(state := await self.state()):
            assert trio.current_time() < deadline, state
            await trio.sleep(0.02)
        return state

    async def logged_in(self, earlier_log: Sequence[str] = ()) -> None:
        """Wait until both connections have logged in since `earlier_log`."""
        await self.until(lambda state: all(line in state["log"][len(earlier_log) :] for line in LOGINS))

    async def close(self) -> None:
        await self.vnpy.stdin.aclose()
        with trio.fail_after(PATIENCE_S):
            assert await self.vnpy.wait() == 0

    async def play(self, seconds: int) -> None:
        """Play, and wait until vn.py has a tick with the recording's time."""
        now_s = (await self.admin.step_playback(seconds)).time_ns / 1e9
        await self.until(lambda state: now_s - SNAPSHOT_S <= state["time"] <= now_s + 1)

    async def trade(self) -> None:
        """Play until the strategy has three more fills."""
        before = len((await self.state())["fills"])
        for _ in range(90):
            await self.play(SNAPSHOT_S)
            if len((await self.until(lambda state: "SUBMITTING" not in state["orders"]))["fills"]) >= before + 3:
                return
        raise AssertionError(await self.state())

    async def settle(self) -> None:
        day = (await self.ada.market_session()).trading_day
        log = (await self.state())["log"]
        while (await self.admin.step_playback(600)).trading_day == day:
            pass
        await self.logged_in(log)

    async def agree(self) -> dict[str, Any]:
        """Wait until vn.py has the fills, positions and balance that REST has."""
        deadline = trio.current_time() + PATIENCE_S
        while True:
            trades = (await self.ada.trades(self.account_id, page_size=200)).items[::-1]
            sides = {"LONG": [0, 0], "SHORT": [0, 0]}
            for held in await self.ada.positions(self.account_id):  # settlement drops a flat position
                sides["LONG"] = [held.volume_long, held.volume_long_his]
                sides["SHORT"] = [held.volume_short, held.volume_short_his]
            expected = {
                "fills": [["LONG" if one.direction == "BUY" else "SHORT", one.price, one.volume] for one in trades],
                "held": {side: lots for side, lots in sides.items() if lots[0]},
                "position": sides["LONG"][0] - sides["SHORT"][0],
                "balance": [float((await self.ada.account(self.account_id)).balance)],
            }
            state = await self.state()
            if (seen := {name: state[name] for name in expected}) == expected:
                return state
            assert trio.current_time() < deadline, f"vn.py has {seen}, and REST has {expected}"
            await trio.sleep(0.1)


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("vnpy") / "packages"
    install(folder, "--only-binary", ":all:", *PACKAGES, *CTA_PACKAGES)
    install_vnpy_ctp(folder)
    return folder


@pytest.mark.timeout(900)
async def test_a_stock_strategy_agrees_with_rest(tmp_path: Path, packages: Path) -> None:
    recording = ticks.write(tmp_path / "rubber.csv", *map(day_rows, DAYS))
    made = LocalCluster.temporary(tmp_path / "exchange", raft=RELAXED_TIMINGS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(up_play.DATA_DIR, "")
        cluster = LocalCluster(
            up_play.prepare(made.config, PlayRequest(files=[recording], options=ReadOptions(), paused=True))
        )
    urls, port = [node.api_url for node in cluster.config.nodes], free_ports(1)[0]
    address, home = f"tcp://127.0.0.1:{port}", tmp_path / "home"
    home.mkdir()

    async with cluster, TrioClient(urls, timeout_s=90) as admin, TrioClient(urls, timeout_s=90) as ada:
        await cluster.wait_until_ready()
        await admin.login("admin", made.administrator_password or "")
        account_id = await trader(ada, "ada")
        await admin.step_playback(SNAPSHOT_S)
        serve = (*CTP, "serve", "--port", str(port), "--config", made.config.path)
        surroundings = {"cwd": ROOT, "env": ENVIRON | {"QAEXCHANGE_TOKEN": ada.token}}
        program = (sys.executable, Path(__file__).with_name("vnpy_ctp_program.py"), "ada", PASSWORD, address)
        variables = ENVIRON | {"PYTHONPATH": f"{packages}:{ROOT}", "HOME": str(home)}
        run = (*CTP, "run", "--front", address, "--", *program)
        async with started(*run, cwd=home, env=variables, stdout=subprocess.PIPE) as vnpy:
            trial = Trial(vnpy, admin, ada, account_id)
            async with started(*serve, **surroundings) as front:
                await trial.logged_in()
                await trial.trade()
                await trial.settle()
                await trial.agree()
                await trial.trade()

                disconnections = sum("连接断开" in line for line in (await trial.state())["log"])
                cluster.kill((await cluster.wait_until_ready()).leader.node)
                await trial.state("orders")
                await trial.trade()
                state = await trial.agree()
                assert sum("连接断开" in line for line in state["log"]) == disconnections

                front.send_signal(SIGSTOP)  # it dies with these orders unread
                await trial.state("orders")
                await trial.until(lambda state: state["orders"].count("SUBMITTING") == 10)
            await admin.step_playback(120)
            async with started(*serve, **surroundings):
                await trial.logged_in(state["log"])
                lost = state["orders"].count("REJECTED") + 10
                await trial.until(lambda state: state["orders"].count("REJECTED") >= lost)
                await trial.trade()
                await trial.settle()
                await trial.agree()
                await trial.trade()
                state = await trial.agree()
                assert len(state["fills"]) >= 15
                assert "SUBMITTING" not in state["orders"]
                assert not [line for line in state["log"] if "Traceback" in line]
                assert (await admin.settlements()).total == 2
                await trial.close()


@asynccontextmanager
async def default_up(folder: Path, now: datetime) -> AsyncIterator[tuple[list[str], str, str]]:
    """Run `up` on the shipped file, with its clock at `now`. Yield its URLs, its CTP front and the first password."""
    config = tomlkit.parse((ROOT / "cluster.toml").read_text("utf-8"))
    config["nodes"] = nodes = loopback_nodes(3)
    config["raft"].update(RELAXED_TIMINGS)
    (folder / "cluster.toml").write_text(tomlkit.dumps(config), "utf-8")
    variables = ENVIRON | {"PYTHONPATH": str(ROOT)} | clocks.wrong_clock(clocks.build(folder), folder / "clock")
    clocks.set_clock(folder / "clock", round(now.timestamp() - time.time()))
    command = (sys.executable, "-m", "node", "up", "--plain")
    with (folder / "screen").open("wb") as screen:
        async with started(*command, cwd=folder, env=variables, stdout=screen, stderr=screen) as up:
            while not (front := re.search(r"tcp://127.0.0.1:\d+", said := (folder / "screen").read_text("utf-8"))):
                assert up.returncode is None, said
                await trio.sleep(0.1)
            yield [f"http://{node['api']}" for node in nodes], front[0], re.findall(r"password: (\S+)", said)[0]
            up.terminate()
            await up.wait()


@pytest.mark.timeout(900)
async def test_six_main_contracts_are_traded_through_a_roll(tmp_path: Path, packages: Path) -> None:
    """Five of them roll on 15 December, and gold on 15 January."""
    rolls = {
        "2026-12-15": {"rb2701": "rb2705", "i2701": "i2705", "SA701": "SA705", "lc2701": "lc2705", "IM2612": "IM2701"},
        "2027-01-15": {"au2702": "au2704"},
    }
    async with (
        default_up(tmp_path, datetime.fromisoformat("2026-12-14T10:00+08:00")) as (urls, address, password),
        TrioClient(urls, timeout_s=90) as admin,
        TrioClient(urls, timeout_s=90) as ada,
    ):
        await admin.login("admin", password)
        account_id = await trader(ada, "ada")
        program = (sys.executable, Path(__file__).with_name("vnpy_ctp_products.py"), "ada", PASSWORD, address)
        variables = ENVIRON | {"PYTHONPATH": f"{packages}:{ROOT}", "HOME": str(tmp_path)}
        run = (*CTP, "run", "--front", address, "--", *program)
        async with started(*run, cwd=tmp_path, env=variables, stdout=subprocess.PIPE) as vnpy:
            trial = Trial(vnpy, admin, ada, account_id)

            async def main_contract(code: str) -> str:
                return (await ada.instrument(code.rstrip("0123456789"))).instrument_id.partition(".")[2]

            async def trade(action: str, code: str) -> None:
                terms = await ada.instrument(code)
                symbol, fills = f"{code}.{terms.exchange_id}", len((await trial.state())["fills"])
                await trial.state(f"follow {symbol}")
                await trial.until(lambda state: state["limits"].get(symbol) == float(terms.upper_limit))
                await trial.state(f"{action} {symbol}")
                await trial.until(lambda state: len(state["fills"]) > fills)

            async def settle(day: str) -> None:
                await admin.settle(day)
                while str((await admin.market_session()).trading_day) == day:  # noqa: ASYNC110
                    await trio.sleep(0.05)

            async def settle_until(last_day: str) -> None:
                while (day := str((await admin.market_session()).trading_day)) < last_day:
                    await settle(day)

            await trial.logged_in()
            assert (await trial.state())["contracts"] > 750
            for code in (code for pairs in rolls.values() for code in pairs):
                assert await main_contract(code) == code
                await trade("buy", code)
            for day, pairs in rolls.items():
                await settle_until(day)
                for old, new in pairs.items():
                    while (await ada.tick(new)).volume <= 2 * (await ada.tick(old)).volume + 10:  # noqa: ASYNC110
                        await trio.sleep(0.1)
                await settle(day)
                await trial.until(lambda state, day=day: min(state["days"]) > day.replace("-", ""))
                for old, new in pairs.items():
                    assert await main_contract(old) == new
                    await trade("close", old)
                    await trade("buy", new)
            fills = (await trial.state())["fills"]
            trades = (await ada.trades(account_id, page_size=200)).items[::-1]
            ordered = [one for one in trades if not one.trade_id.startswith("E")]  # not the expiry of IM2701
            assert [price for _, _, price in fills] == [float(one.price) for one in ordered]
            held = {one.instrument_id.partition(".")[2] for one in await ada.positions(account_id) if one.volume_long}
            assert held == {"rb2705", "i2705", "SA705", "lc2705", "au2704"}, "IM2701 has expired"
            await trial.close()
