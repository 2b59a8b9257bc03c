"""Converts the exchange's responses to the records that a strategy gets."""

from __future__ import annotations

from typing import TypeVar

import msgspec

from qaexchange import models
from qaexchange.strategy.records import Tick, before_first_trade

T = TypeVar("T")


def record_of(kind: type[T], body: object) -> T:
    return msgspec.convert(body, kind, from_attributes=True)


def strategy_tick(body: models.Tick) -> Tick:
    tick = record_of(Tick, body)
    return tick if tick.volume else before_first_trade(tick, float(body.pre_close))
