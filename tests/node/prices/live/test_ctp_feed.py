"""The follower's side of a market data connection, against a stand-in for CTP's library."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from node.host.errors import OperatorError
from node.prices.live import ctp_feed
from node.prices.live.ctp_feed import CtpFeed, FeedLogin
from node.prices.live.ctp_library import MarketDataApi

SECRET = "the broker's password"
CONNECT, DISCONNECT, NOTHING = "connect", "disconnect", "nothing"
WRONG_PASSWORD, NOT_STARTED = 3, 7


def follow(*script: str | int) -> list[str]:
    """Make one callback in each turn of the feed's loop, and return its requests. A number answers the login."""
    api = Mock(MarketDataApi)
    steps = iter([*script, WRONG_PASSWORD])

    def turn(_: float) -> None:
        listener, step = api.connect.call_args.args[-1], next(steps)
        if step == CONNECT:
            listener.on_connected()
        elif step == DISCONNECT:
            listener.on_disconnected(0x1001)
        elif step != NOTHING:
            listener.on_login({"ErrorID": step, "ErrorMsg": "no"})

    market = Mock(contracts=["SHFE.rb2705"], flush=turn)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OperatorError, match=r"refused the login: no .* 3"):
        for name in ("POLL_S", "PATIENCE_S", "LOGIN_RETRY_S"):
            patch.setattr(ctp_feed, name, 0)
        CtpFeed(api, FeedLogin(["tcp://127.0.0.1:1"], "9999", "ada", SECRET), market).run()
    return [name for name, *_ in api.method_calls[1:]]


def test_it_logs_in_and_subscribes_after_each_connection_until_it_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    login, subscribe = "log_in", "subscribe"
    requests = follow(CONNECT, 0, DISCONNECT, CONNECT, NOT_STARTED, 0, DISCONNECT, CONNECT)
    assert requests == [login, subscribe, login, login, subscribe, login, "release"]
    assert "lost the connection" in caplog.text and SECRET not in caplog.text


def test_a_login_without_an_answer_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    follow(CONNECT, NOTHING, NOTHING)
    assert caplog.text.count("no answer from") == 2  # before the connection, and after the login
