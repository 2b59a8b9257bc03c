"""The benchmark of holds has a successful request for every route and message."""

from typing import get_args

import pytest

from api.ws.requests import AnyRequest
from benchmarks.holds import driver, scenes, traders


def test_the_unmeasured_routes_exist():
    assert traders.UNMEASURED.keys() <= driver.BY_NAME.keys()


@pytest.mark.integration
def test_every_route_and_message_has_a_step_that_succeeds(tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "AFTERMATH_S_MAX", 0.01)  # each step waits only once
    steps = {name.partition(",")[0] for name in scenes.measure(tmp_path, 10)}
    assert driver.BY_NAME.keys() - steps == traders.UNMEASURED.keys()
    messages = {f"/ws {request.__struct_config__.tag}" for request in get_args(AnyRequest)}
    assert messages - steps == {"/ws packed_records"}  # the binary form of `packed_orders`
