"""The requests of a source of live prices."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from api.base.schemas.trading import Body, Text
from qaexchange.bodies.admin.live import Count, LiveSnapshot

SNAPSHOTS_MAX: Final = 200  # per request, so that orders do not wait long
CONTRACTS_MAX: Final = 5_000
SILENCE_S: Final = 30
SILENCE_S_MAX: Final = 3_600

Contracts = Annotated[list[Text], Meta(max_length=CONTRACTS_MAX)]


class PlayLive(Body, frozen=True, kw_only=True):
    """Snapshots of a live market, at most one for each contract.

    Nothing is played unless `trading_day` is the open one. A contract that has had a snapshot since the log entry
    `after_index` gets no trades, so a repeated request trades once. `settlements` has the day's settlement prices in
    ticks. `instruments` names all of this source's contracts, including those that have had no snapshot yet. The source
    is silent if none of them gets one. With `any_time`, the source does not keep to the real trading hours and days.
    """

    trading_day: Text = ""  # The feed's trading day. Nothing is played unless it is the open one.
    after_index: Count = 0  # The previous response's `log_index`, so that a repeated request trades once.
    # At most one for each contract.
    snapshots: Annotated[list[LiveSnapshot], Meta(max_length=SNAPSHOTS_MAX)] = []  # noqa: RUF012
    # Pairs of a contract and its settlement price in ticks.
    settlements: Annotated[list[tuple[Text, Count]], Meta(max_length=CONTRACTS_MAX)] = []  # noqa: RUF012
    # All of this source's contracts. Their silence counts apart from that of other sources.
    instruments: Contracts = []  # noqa: RUF012
    # Seconds without a snapshot after which the quotes are withdrawn.
    silence_s: Annotated[int, Meta(ge=1, le=SILENCE_S_MAX)] = SILENCE_S
    any_time: bool = False  # The source does not keep to the real trading hours and days.


class StopLive(Body, frozen=True, kw_only=True):
    """The contracts whose live prices end."""

    # The contracts whose quotes to withdraw.
    instruments: Contracts = []  # noqa: RUF012
