"""One error names all missing and unknown fields of a body, after the words that released clients parse."""

import json
import random
import re

import pytest

from api.base.errors import Malformed
from api.base.schemas.trading import BodyReader, SubmitOrder

ORDER = {"account_id": "ACC_00000001", "instrument_id": "cu", "direction": "BUY", "offset": "OPEN", "volume": 1}


def error_for(body):
    with pytest.raises(Malformed) as caught:
        BodyReader(SubmitOrder)(json.dumps(body))
    return str(caught.value)


def test_every_wrong_field_is_named():
    rng = random.Random(1)
    for _ in range(50):
        missing = rng.sample(list(ORDER), rng.randint(1, 5))
        unknown = rng.sample(["symbol", "qty", "side", "手数"], rng.randint(1, 4))
        body = {name: value for name, value in ORDER.items() if name not in missing} | dict.fromkeys(unknown, 1)
        first, *lists = error_for(body).split("; ")
        named = {part.split()[0]: set(re.findall(r"\w+", part.partition(":")[2])) for part in lists}
        assert first == f"Object contains unknown field `{unknown[0]}`"
        assert named["missing"] == set(missing)
        assert named["unknown"] == set(unknown)
        assert named["valid"] > {*ORDER, "price"}


def test_one_wrong_field_keeps_its_message():
    assert error_for(ORDER | {"qty": 1}) == "Object contains unknown field `qty`"


def test_a_client_does_not_take_a_second_field_for_the_first():
    assert "unknown field `request_id`" not in error_for(ORDER | {"qty": 1, "request_id": "a"})


def test_the_error_stays_short():
    assert len(error_for({f"{number}{'x' * 100}": 1 for number in range(5_000)})) < 5_000
