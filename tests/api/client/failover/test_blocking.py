"""`SyncClient` works with a version of httpx whose private attributes differ."""

import httpx
import pytest

from qaexchange import SyncClient


@pytest.mark.parametrize("attribute", ["_pool", "_connections"])
def test_an_unknown_transport_is_left_as_it_is(monkeypatch, attribute):
    def respond():
        return httpx.Response(200, json={"success": True, "data": {"instruments": []}})

    monkeypatch.setattr(httpx.HTTPTransport, "__init__", lambda self, *_, **__: setattr(self, attribute, respond))
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", lambda self, _: getattr(self, attribute)())
    monkeypatch.setattr(httpx.HTTPTransport, "close", lambda self: None)
    with SyncClient(["http://127.0.0.1:1", "http://127.0.0.1:2"]) as client:
        assert client.instruments() == []
