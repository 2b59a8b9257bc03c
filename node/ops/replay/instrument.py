"""Defines, in `cluster.toml` syntax, the instrument on which a recorded NASDAQ day is replayed.

Every replayed order opens a position: a buy opens long and a sell opens short. The contract terms allow this: no
position limit, price limits that the day never reaches, a tick of one cent and a lot of one share.
"""

from __future__ import annotations

import tomllib
from decimal import Decimal
from typing import Any, Final

import msgspec

from node.exchange.commands import ListInstrument
from node.terms.listings import Exact, InstrumentConfig

INSTRUMENT_ID: Final = "SIM.GOOG"
TOML: Final = """\
[[instruments]]
instrument_id = "SIM.GOOG" # for `qaexchange replay`: one share of Google, as NASDAQ traded it on 21 June 2012
name = "GOOG 2012-06-21"
product = "GOOG"
volume_multiple = 1
price_tick = 0.01
pre_settlement = 577.74
limit_rate = 0.9           # wide: a replay is not to meet a limit
volume_max = 1000000
margin_long_rate = 0.9      # as much as a day can cost
margin_short_rate = 0.9
open_rate = 0.00001
close_rate = 0.00001
close_today_rate = 0.00001
"""


def table() -> dict[str, Any]:
    """Return the `[[instruments]]` configuration table of the instrument on which recorded orders are replayed."""
    found: dict[str, Any] = tomllib.loads(TOML, parse_float=Decimal)["instruments"][0]
    return found


def listing() -> ListInstrument:
    """Return the command that lists the instrument on which recorded orders are replayed."""
    return msgspec.convert(table(), InstrumentConfig, dec_hook=_exact).command()


def _exact(kind: type, value: object) -> Exact:
    assert kind is Exact, kind
    return Exact.of(value)
