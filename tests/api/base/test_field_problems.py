"""A decoder's complaint becomes a field's name and a problem in plain words."""

import pytest

from api.base.errors import Malformed
from api.base.schemas.admin import SetRoles
from api.base.schemas.trading import Batch, BodyReader, SubmitOrder

ORDER = '"account_id": "A", "instrument_id": "cu", "direction": "BUY", "offset": "OPEN"'


@pytest.mark.parametrize(
    ("kind", "body", "field", "problem", "problem_zh"),
    [
        (SubmitOrder, f'{{{ORDER}, "volume": 1.5}}', "volume", "must be a whole number", "须为整数"),
        (SubmitOrder, f"{{{ORDER}}}", "volume", "is required", "不能为空"),
        (SubmitOrder, f'{{{ORDER}, "volume": 1, "price": "a"}}', "price", "must be a number", "须为数字"),
        (SubmitOrder, f'{{{ORDER}, "volume": 1, "price": 0.00001}}', "price",
         "must have at most four decimals", "最多四位小数"),
        (SetRoles, '{"roles": []}', "roles", "needs at least 1", "至少需要 1 项"),
        (SetRoles, '{"roles": ["King"]}', "roles[0]", "is not one of the allowed values", "不是可选的值"),
        (Batch, '{"account_id": "A", "orders": [{}]}', "orders[0].instrument_id", "is required", "不能为空"),
    ],
)  # fmt: skip
def test_the_details_name_the_field(kind, body, field, problem, problem_zh):
    with pytest.raises(Malformed) as caught:
        BodyReader(kind)(body)
    assert caught.value.body.details == {"field": field, "problem": problem, "problem_zh": problem_zh}


def test_broken_json_names_no_field():
    with pytest.raises(Malformed) as caught:
        BodyReader(SubmitOrder)("{")
    assert caught.value.body.details == {}
