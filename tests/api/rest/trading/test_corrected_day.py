"""A bust changes the recorded balance of a cash movement only if that came between the trade and the bust."""

import pytest

from api.operations.queries.flow_values import CorrectedDay, _newest_wrong

# At entry 10, the account `mistaken` trades one lot of 10 tonnes at 3,100 instead of 3,000. Entry 20 busts that.
FILL = {"log_index": 10, "seq": 0, "bust_index": 20, "bust_seq": 0, "price": 3_100, "volume": 1, "fee": 7}
LATER_TRADE = {"log_index": 15, "seq": 0, "price": 3_020}


@pytest.mark.parametrize(
    ("account", "direction", "other_lots", "entry", "change"),
    [
        ("bystander", "BUY", 2, 5, 0),
        ("bystander", "BUY", 2, 12, -2_000),  # its lots were valued at the wrong price
        ("bystander", "BUY", -2, 12, 2_000),
        ("bystander", "BUY", 2, 17, 0),
        ("mistaken", "BUY", 0, 5, 0),
        ("mistaken", "BUY", 0, 12, 7),  # the fee comes back
        ("mistaken", "BUY", 0, 17, 807),  # and so does the loss of 80 a tonne
        ("mistaken", "SELL", 0, 17, -793),
        ("mistaken", "BUY", 0, 25, 0),  # the bust has already refunded both
    ],
)
def test_the_change_of_a_recorded_balance(account, direction, other_lots, entry, change):
    fills = [FILL | {"direction": direction}]
    day = CorrectedDay([LATER_TRADE], {"mistaken": fills}, _newest_wrong(fills), [], multiplier=10, knows_prices=True)
    flow = {"account_id": account, "log_index": entry, "seq": 0, "lots": other_lots, "settled_price": 3_000}
    assert day.change(flow) == change
