"""The short way from a socket request to its command agrees with the general one."""

from __future__ import annotations

import random
from collections import Counter
from itertools import product
from typing import Any

from api.access.identity.principal import Principal
from api.access.identity.tokens import claims_of
from api.base.schemas.trading import Units
from api.socket_backend import handlers, plain_commands
from api.socket_backend.plain_encoding import encode_cancel, encode_order
from api.socket_backend.requests import CancelOrder, OrderRow, SubmitOrder
from node.exchange import commands
from node.exchange.codec import encode_command
from tests.node.exchange.driver import YUAN, Driver, copper


def test_a_row_gives_the_command_of_its_request() -> None:
    exchange = Driver(copper())
    machine, account_id = exchange.machine, exchange.account()
    user = machine.accounts[account_id].user
    row = OrderRow(account_id, "cu2701", "SELL", "CLOSETODAY", 3, Units(70_000 * YUAN), "IOC", "a")
    general = handlers.TO_COMMAND[SubmitOrder](
        machine, Principal(user, claims_of(user.user_id, "")), plain_commands.request_of(row)
    )
    assert plain_commands.place_row(machine, user, row, encoded=False) == general
    assert plain_commands.place_row(machine, user, row) == encode_command(general)


def test_plain_commands_are_encoded_as_the_codec_encodes_them() -> None:
    """The bytes must be equal, because a retry is recognised by their checksum."""
    numbers = [edge + step for edge in (1, 2**7, 2**8, 2**16, 2**32, 2**63 - 1) for step in (-1, 0)]
    texts = ["", "铜", *("x" * length for length in (31, 32, 255)), "😀" * 64]
    for number, text, direction in product(numbers, texts, (1, -1)):
        order = commands.PlaceOrder(
            text, text[:3], direction, 3, number, 0, number + 1, 2, 0, 0, False, 1, text, number
        )
        assert encode_order(text, text[:3], direction, 3, number, number + 1, 2, 1, text, number) == encode_command(
            order
        )
        assert encode_cancel("A", number, text) == encode_command(commands.CancelOrder("A", number, "", text))


def test_a_plain_command_equals_the_general_one() -> None:
    rng, exchange = random.Random(1), Driver(copper())
    ours, theirs = exchange.account(), exchange.account()
    exchange.place(ours, 1, 1, 7_000)
    exchange.place(theirs, 1, 1, 7_000)
    machine = exchange.machine
    user = machine.accounts[ours].user
    principal = Principal(user, claims_of(user.user_id, ""))
    account = {"account_id": [ours, theirs, user.user_id, None], "user_id": [None, user.user_id, "U00000002"]}
    choices: dict[Any, dict[str, list[Any]]] = {
        SubmitOrder: account | {
            "instrument_id": ["SHFE.cu2701", "cu2701", "cu", "x"], "direction": ["BUY", "SELL"],
            "offset": ["OPEN", "CLOSE", "CLOSETODAY", "CLOSEYESTERDAY"], "volume": [1, 0, -1, 500, 2**53],
            "price": [*(Units(yuan * YUAN) for yuan in (70_000, 70_001, 0, -10, 10**14)), None],
            "price_type": [None, "LIMIT", "MARKET"], "order_type": [None, "LIMIT", "BEST"],
            "time_condition": ["GFD", "IOC", "GTC", "GTD", "GFS"], "volume_condition": ["ANY", "MIN", "ALL"],
            "min_volume": [0, 1], "gtd_day": [None, 20261221], "post_only": [False, True],
            "self_trade": ["cancel_taker", "cancel_both", "reject"], "client_order_id": ["", "a"],
            "deadline_ns": [0, 5],
        },
        CancelOrder: account | {
            "order_id": ["O0000000001", "O0000000002", "O000000001", "T0000000001", "O+000000001", "O000000000１", 1],
            "request_id": ["", "a"],
        },
    }  # fmt: skip
    for kind, fields in choices.items():
        assert {*fields, "id", "traceparent"} == set(kind.__struct_fields__), "handle the new field in plain_commands"
    built: Counter[tuple[type, bool]] = Counter()
    for _ in range(5_000):
        kind = rng.choice((SubmitOrder, CancelOrder))
        request = kind(
            **{name: rng.choice(values) if rng.random() < 0.2 else values[0] for name, values in choices[kind].items()}
        )
        if kind is SubmitOrder:
            command = plain_commands.place_order(machine, user, request)
        else:
            command = plain_commands.cancel_order(user, request)
        built[kind, command is not None] += 1
        if command is not None:
            assert command == encode_command(handlers.TO_COMMAND[kind](machine, principal, request))
    assert len(built) == 4 and min(built.values()) > 300
