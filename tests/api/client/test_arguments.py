"""Every call takes numpy's numbers as it takes Python's, and rejects NaN and infinity before it sends anything."""

import inspect
import math
import re
from decimal import Decimal
from typing import get_type_hints

import numpy
import pytest
from msgspec.structs import asdict, replace
from numpy import float64, int64, str_

from qaexchange import BadRequest, Cancel, Modify, NewOrder
from qaexchange.calls import Calls
from qaexchange.operation import Operation
from tests.api.client.flow_harness import FlowHarness
from tests.api.client.websocket.test_socket import buy, socket

NOT_FINITE = [math.nan, -math.inf, float64("nan"), Decimal("Infinity"), Decimal("sNaN")]
ORDER = NewOrder("ACC_00000001", "cu", "BUY", "OPEN", 1, 70_000)
MODIFY = Modify("ACC_00000001", "O0000000001")
NUMERIC = re.compile(r"\b(int|float|Decimal|Amount|Any)\b")


def places(parameter):
    """Yield the name of each place for a number in an argument, and a function that builds the argument."""
    annotation = str(parameter.annotation)
    wrap = (lambda value: [value]) if "Sequence" in annotation else (lambda value: value)
    for sample in (ORDER, MODIFY):
        if type(sample).__name__ in annotation:
            for field, kind in get_type_hints(type(sample)).items():
                if NUMERIC.search(str(kind)):
                    yield field, lambda number, sample=sample, field=field: wrap(replace(sample, **{field: number}))
    if "Mapping" in annotation:
        yield "inner", lambda number: wrap({"inner": number})
    elif NUMERIC.search(annotation):
        yield parameter.name, wrap


def first_request(name, arguments):
    harness = FlowHarness()
    return harness.start(getattr(harness.calls, name)(**arguments))


def test_every_number_of_every_call():
    tried = set()
    for name, call in inspect.getmembers(Calls, lambda member: isinstance(member, Operation)):
        parameters = call.__signature__.parameters.values()
        required = {each.name: "x" for each in parameters if each.default is each.empty}
        for parameter in parameters:
            for field, build in places(parameter):
                tried.add((name, field))
                for foreign, own in [(int64(7), 7), (float64(7), 7), (float64(2.5), 2.5)]:
                    sent = [first_request(name, required | {parameter.name: build(n)}) for n in (foreign, own)]
                    assert sent[0] == sent[1], (name, field)
                for number in NOT_FINITE:
                    with pytest.raises(BadRequest, match=rf"{field}(\[0\])? is .*finite"):
                        first_request(name, required | {parameter.name: build(number)})
    assert {("submit_bracket", "stop_loss"), ("submit_many", "min_volume"), ("klines", "limit")} <= tried


def test_a_positional_argument_is_named_too():
    with pytest.raises(BadRequest, match="amount is nan"):
        FlowHarness().calls.deposit("ACC_00000001", math.nan)


def test_a_missing_value_of_pandas_is_named():
    missing = type("NAType", (), {})()
    for field in ("price", "volume"):
        with pytest.raises(BadRequest, match=rf"orders\[0\].{field} is .*missing"):
            first_request("submit_many", {"orders": [replace(ORDER, **{field: missing})]})


@pytest.mark.parametrize("empty", [math.nan, numpy.float32("nan"), Decimal("NaN"), type("NAType", (), {})()])
def test_an_empty_price_is_not_given_if_the_order_takes_none(empty):
    for price_type in ("MARKET", "BEST", "FIVELEVEL"):
        order = NewOrder("ACC_00000001", "cu", "BUY", "OPEN", 1, price_type=price_type)
        expected = first_request("submit_many", {"orders": [order]})
        assert first_request("submit_many", {"orders": [replace(order, price=empty)]}) == expected
        with pytest.raises(BadRequest, match="price is inf"):
            first_request("submit_many", {"orders": [replace(order, price=math.inf)]})
    shared = {"account_id": "ACC_00000001", "instrument_id": "cu", "direction": "BUY", "volume": 1}
    bracket = shared | {"price_type": "MARKET", "stop_loss": 1}
    assert first_request("submit_bracket", bracket | {"price": empty}) == first_request("submit_bracket", bracket)
    with pytest.raises(BadRequest, match="stop_loss is"):
        first_request("submit_bracket", bracket | {"stop_loss": empty})
    stop = shared | {"offset": "OPEN", "order_type": "MARKET"}
    stop |= {"condition_type": "STOP_LOSS", "trigger_condition": "GE", "trigger_price": 1}
    assert first_request("place_conditional", stop | {"limit_price": empty}) == first_request("place_conditional", stop)


@pytest.mark.parametrize("packed", [False, True])
async def test_a_socket_sends_a_market_order_without_its_empty_price(node, packed):
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=packed) as opened:
        await opened.submit(replace(buy(account), price=math.nan, price_type="MARKET", time_condition="IOC"))
        (placed,) = (await opened.query_orders(account)).items
        assert (placed.price_type, placed.price) == ("MARKET", None)


def test_narrow_floats_booleans_and_arrays():
    values = [numpy.float32(3800.2), numpy.bool_(True), numpy.array(["a"]), numpy.array([0.1], dtype="float32")]
    assert first_request("query", {"request": {"values": values}}).body == b'{"values":[3800.2,true,["a"],[0.1]]}'


@pytest.mark.parametrize("packed", [False, True])
async def test_a_socket_checks_a_whole_list_before_its_first_frame(node, packed):
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=packed) as opened:
        for count in (0, 40, 300):
            with pytest.raises(BadRequest, match=rf"\[{count}\].price is nan"):
                await opened.send_many([*[buy(account)] * count, replace(MODIFY, price=math.nan)])
        await opened.submit(replace(buy(account), volume=float64(2), price=float64(69_990)))
        (placed,) = (await opened.query_orders(account, page_size=int64(5))).items
        assert (placed.volume, placed.price) == (2, 69_990)


def with_numpy_strings(request):
    return replace(request, **{name: str_(value) for name, value in asdict(request).items() if type(value) is str})


def test_a_batch_takes_numpys_strings():
    sent = [first_request("submit_many", {"orders": [order]}) for order in (with_numpy_strings(ORDER), ORDER)]
    assert sent[0] == sent[1]


@pytest.mark.parametrize("packed", [False, True])
async def test_a_socket_takes_numpys_strings(node, packed):
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=packed) as opened:
        orders = [buy(account), buy(account), replace(buy(account), client_order_id="mine")]
        await opened.submit_many([with_numpy_strings(order) for order in orders])
        placed = (await opened.query_orders(account)).items
        await opened.send_many([with_numpy_strings(Cancel(account, order.order_id)) for order in placed])
        assert [order.status for order in (await opened.query_orders(account)).items] == ["Cancelled"] * 3
