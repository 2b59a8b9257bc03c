"""`account_update` events use floats for speed, and still carry exactly the amounts that REST reports."""

from __future__ import annotations

import random
from decimal import Decimal
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from api.operations.responses import fields
from api.socket_backend.values import AccountChange, Contract, PositionChange
from api.ws import codec
from api.ws.private_events import message
from node.exchange.queries import AccountFigures, Lots
from node.exchange.types import AccountType
from qaexchange.bodies.positions import Position

TERMS: Any = SimpleNamespace(tick_units=100)
CONTRACT = Contract("SIM.GOOG", "SIM", "GOOG", 1_000, TERMS)
EDGES = (0, 1, -1, 10, 9_999, 10_001, 10**15 - 1, 1 - 10**15, 10**15 + 1, 2**53 + 1, -(2**63) + 1)


def change(figures: list[int], *positions: PositionChange) -> AccountChange:
    return AccountChange("ACC_1", "U1", "main", min(AccountType), 5, AccountFigures(*figures), positions, 9)


@pytest.mark.parametrize("form", [codec.JSON, codec.JSON_BIG_AS_TEXT, codec.MSGPACK], ids=lambda form: form.name)
def test_amounts_of_any_size_are_encoded_like_decimals(form: codec.Codec) -> None:
    rng = random.Random(1)
    for _ in range(300):
        amounts = [rng.choice((rng.choice(EDGES), rng.randrange(10 ** rng.randint(1, 18)))) for _ in range(16)]
        event = message(change(amounts), 3)
        exact = dict(zip(AccountFigures._fields, map(fields.money, amounts), strict=True))
        assert form.encode(event) == form.encode(msgspec.structs.replace(event, **exact))


def test_every_position_field_has_its_own_value() -> None:
    long = Lots(1, 2, 2 * 101, 3, 3 * 103, 3 * 107, 1, 2, 110_001)
    short = Lots(-1, 7, 7 * 109, 13, 13 * 113, 13 * 127, 4, 6, 220_002)
    event = message(change([0] * 16, PositionChange(CONTRACT, 120, long, short)), 3)
    (position,) = msgspec.json.decode(codec.JSON.encode(event), type=type(event)).positions  # type: ignore[union-attr]
    amounts = {
        "open_price": ("1.046", "1.207"),
        "open_cost": ("52.3", "241.4"),
        "position_price": ("1.022", "1.116"),
        "position_cost": ("51.1", "223.2"),
        "float_profit": ("7.7", "1.4"),
        "position_profit": ("8.9", "-16.8"),
        "margin": ("11.0001", "22.0002"),
    }
    expected: dict[str, Any] = {
        f"{name}_{side}": Decimal(text)
        for name, texts in amounts.items()
        for side, text in zip(("long", "short"), texts, strict=True)
    }
    for side, lots in (("long", long), ("short", short)):
        expected |= dict.fromkeys((f"volume_{side}_today", f"pos_{side}_today"), lots.today)
        expected |= dict.fromkeys((f"volume_{side}_his", f"pos_{side}_his", f"volume_{side}_yd"), lots.his)
        expected |= {
            f"volume_{side}": lots.today + lots.his,
            f"volume_{side}_frozen_today": lots.frozen_today,
            f"volume_{side}_frozen_his": lots.frozen_his,
            f"volume_{side}_frozen": lots.frozen_today + lots.frozen_his,
        }
    totals = {"last_price": "1.2", "float_profit": "9.1", "position_profit": "-7.9", "margin": "33.0003"}
    expected |= {name: Decimal(text) for name, text in totals.items()}
    assert position == Position("ACC_1", "SIM.GOOG", "U1", "SIM", **expected)
