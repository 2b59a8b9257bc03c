"""Request bodies of the preview routes. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, field

from api.base.schemas.admin import ModifyInstrument, SetRiskParameters
from api.base.schemas.trading import BATCH_MAX, Body, Day, PreviewToken, SettlementPrice

ACCOUNTS_MAX: Final = 10_000
ACCOUNTS_DEFAULT: Final = 100

Limit = Annotated[int, Meta(ge=1, le=ACCOUNTS_MAX, description="The maximum number of accounts in each list.")]


class PreviewSettlement(Body, frozen=True, kw_only=True):
    """A request to preview the settlement. `prices` are settlement prices to assume for this preview only.

    `trading_day`, if given, must be the current trading day.
    """

    trading_day: Day | None = None  # If given, the request is rejected unless this is the open trading day.
    # Settlement prices to assume. They are not saved.
    prices: Annotated[list[SettlementPrice], Meta(max_length=BATCH_MAX)] = field(default_factory=list)
    limit: Limit = ACCOUNTS_DEFAULT
    preview_token: PreviewToken | None = None


class PreviewInstrument(ModifyInstrument, frozen=True, kw_only=True):
    """A request to preview a change of an instrument's terms.

    It has the same fields as `PUT /admin/instrument/{instrument_id}`.
    """

    limit: Limit = ACCOUNTS_DEFAULT


class PreviewRiskParameters(SetRiskParameters, frozen=True, kw_only=True):
    """A request to preview a change of the risk parameters. It has the fields of `PUT /admin/risk/parameters`."""

    limit: Limit = ACCOUNTS_DEFAULT
