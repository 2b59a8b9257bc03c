"""Querying the members' supported rules levels."""

from __future__ import annotations

import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from api.base.errors import ApiError
from api.base.ports import MemberHistory, MemberRules
from api.rest.rules import check
from consensus.ports import Member
from node.exchange.levels.rules import NEWEST
from node.server.tasks.health import member_versions
from node.server.tasks.health.member_versions import MemberVersions

OF_LAST = {"data": {"release": "0.20.0", "rules": {"known": 15}}}
RULES = {"level": 1, "known": NEWEST.level, "next": ""}
OF_NOW = {"success": True, "data": {"node": "n2", "release": "9.8.7", "rules": RULES}}
NO_HISTORY = MemberHistory(0, 0)


@asynccontextmanager
async def answering(status: int, body: object) -> AsyncIterator[str]:
    """Yield the URL of a server that returns the same response to every request."""
    text = json.dumps(body).encode()

    async def answer(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        head = f"HTTP/1.1 {status} X\r\ncontent-length: {len(text)}\r\nconnection: close\r\n\r\n"
        await stream.send_all(head.encode() + text)
        await stream.aclose()

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, answer, 0, host="127.0.0.1"))
        yield f"http://127.0.0.1:{listener.socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


def versions_of(**urls: str) -> MemberVersions:
    members = [Member(name, "127.0.0.1", 1, url, "ab" * 16) for name, url in urls.items()]
    return MemberVersions(lambda: members, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


async def test_every_member_is_queried_and_each_failure_is_reported() -> None:
    async with answering(200, OF_LAST) as old, answering(200, OF_NOW) as new, answering(503, {}) as busy:
        with trio.socket.socket() as closed:
            await closed.bind(("127.0.0.1", 0))  # bound but not listening, so connections are refused
            gone = f"http://127.0.0.1:{closed.getsockname()[1]}"
            reported = await versions_of(old=old, new=new, busy=busy, gone=gone).ask()
    assert reported[:3] == [
        MemberRules("old", "0.20.0", 15, history=NO_HISTORY),
        MemberRules("new", "9.8.7", NEWEST.level, history=NO_HISTORY),
        MemberRules("busy", problem="responds with HTTP status 503"),
    ]
    assert (reported[3].known, reported[3].problem) == (0, "does not answer (ConnectError)")
    check(NEWEST, reported[1:2])
    with pytest.raises(ApiError) as refused:
        check(NEWEST, reported)
    text = str(refused.value)
    assert "old runs 0.20.0, which supports up to level 15; busy responds with HTTP status 503; gone does not" in text
    assert "new runs" not in text


async def test_new_cluster_uses_the_highest_level_common_to_responding_members(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(member_versions, "BOOTSTRAP_WAIT_S", 0.3)
    async with answering(200, OF_LAST) as old, answering(200, OF_NOW) as new, answering(503, {}) as starting:
        assert await versions_of(old=old, new=new).initial_rules_level() == 15
        assert await versions_of(new=new).initial_rules_level() == NEWEST.level
        assert await versions_of(new=new, starting=starting).initial_rules_level() == NEWEST.level
        assert await versions_of().initial_rules_level() == NEWEST.level
