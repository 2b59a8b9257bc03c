"""Request bodies of the routes that change a whole product."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, field

from api.base.schemas.admin import ProductTerms
from api.base.schemas.previews import ACCOUNTS_DEFAULT, Limit
from api.base.schemas.trading import Body, PreviewToken

ProductTerm = Literal[
    "margin_rate", "margin_long_rate", "margin_long_amount", "margin_short_rate", "margin_short_amount",
    "commission_rate", "open_rate", "open_amount", "close_rate", "close_amount", "close_today_rate",
    "close_today_amount", "limit_up_rate", "limit_down_rate", "volume_min", "volume_max", "market_volume_max",
    "position_limit", "sessions",
]  # fmt: skip


class ModifyProduct(ProductTerms, frozen=True, kw_only=True):
    """New terms for all months of a product, including those listed later. Omitted terms keep their values."""

    # Terms that later months take from `cluster.toml` again. Listed months keep them, unless the request sets them.
    reset: Annotated[list[ProductTerm], Meta(max_length=32)] = field(default_factory=list)
    preview_token: PreviewToken | None = None


class PreviewProduct(ModifyProduct, frozen=True, kw_only=True):
    """A request to preview a change of a product's terms. It has the fields of `PUT /admin/products/{product}`."""

    limit: Limit = ACCOUNTS_DEFAULT


class SetProductStatus(Body, frozen=True, kw_only=True):
    """A request to suspend or resume all months of a product."""

    status: Literal["active", "suspended"]  # A suspended month accepts only cancels.
    reason: Annotated[str, Meta(max_length=200)] = ""  # Why. It is shown as each month's `status_reason`.
