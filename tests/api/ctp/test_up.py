"""The front that `qaexchange up` offers."""

from __future__ import annotations

import resource
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest import mock
from urllib.parse import urlsplit

import pytest
import trio

from api.ctp.front import server
from node.exchange.commands import SetUserStatus
from node.exchange.types import UserStatus
from node.ops.local import ctp_front
from node.server.up_hooks import ctp_port
from tests.api.ctp.desk import Desk

pytestmark = pytest.mark.integration


async def test_it_finds_a_port_a_user_and_enough_files(
    desk: Desk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port, limits = urlsplit(desk.node.url).port, [(1_024, 100_000)]
    monkeypatch.setattr(ctp_front, "PORT_OFFSET", 0)  # the node has this port
    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", lambda _, new: limits.append(new))
    node = SimpleNamespace(api=SimpleNamespace(port=port), api_url=desk.node.url)
    tls, demo = SimpleNamespace(clients="plain"), SimpleNamespace(ctp_port=0)
    config = SimpleNamespace(nodes=[node], data_dir=tmp_path, secrets_dir=tmp_path, tls=tls, demo=demo)
    users = len(desk.node.machine.users)
    for source in ("127.1.2.3", "127.1.2.4"):  # the second run finds the user of the first
        async with trio.open_nursery() as nursery:
            desk.port = await nursery.start(ctp_front.run, config, "127.0.0.1")
            assert port != desk.port == ctp_port.announced(tmp_path)
            await desk.connect_from(source)
            with mock.patch.object(trio, "open_tcp_stream", wraps=trio.open_tcp_stream) as connect:
                ada = await desk.logged_in()
            assert (await desk.rest.sessions())[0].address == source
            assert connect.call_args == mock.call("127.0.0.1", port, local_address=source)  # the WebSocket
            assert (await ada.query("TradingAccount"))[0]["Balance"] == 10**9
            ada.call("Release")
            nursery.cancel_scope.cancel()
    assert len(desk.node.machine.users) == users + 1
    assert limits[-1][0] > 2 * server.CONNECTIONS_MAX


async def test_it_replaces_its_user_if_that_is_deleted(desk: Desk, tmp_path: Path) -> None:
    node = SimpleNamespace(api_url=desk.node.url)
    config = SimpleNamespace(
        nodes=[node], data_dir=tmp_path, secrets_dir=tmp_path, tls=SimpleNamespace(clients="plain")
    )

    def own_users():
        return [user for user in desk.node.machine.users.values() if user.username.startswith("ctp-front-")]

    async with trio.open_nursery() as nursery:
        desk.port = await nursery.start(partial(ctp_front.run, config, "127.0.0.1", port=0))
        await desk.logged_in("Md")
        await desk.node.apply(SetUserStatus(own_users()[0].user_id, int(UserStatus.DELETED)))
        with trio.fail_after(60):
            while len(own_users()) < 2:  # noqa: ASYNC110 (the program reconnects by itself)
                await trio.sleep(0.05)
        await desk.logged_in()
        nursery.cancel_scope.cancel()
