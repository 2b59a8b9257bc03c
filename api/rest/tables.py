"""Routes that parse uploaded tables for the web pages. They change nothing: the caller submits the parsed rows."""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Final

import trio
from msgspec import Meta

from api.access.identity.permissions import P, any_of
from api.access.limits import request_cost
from api.base.errors import Malformed
from api.base.schemas.trading import Body, BodyReader, ReadQuery
from api.operations.queries.products import main_contracts
from api.operations.responses import objects as render
from api.operations.tables.holidays import read_holidays
from api.operations.tables.orders import read_orders
from api.operations.tables.text import COLUMNS_MAX
from api.rest.route import Access, Call, Result, Route

BYTES_PER_ROW: Final = 4  # bytes of a table that count as one row of request cost


class TableSource(Body, frozen=True, kw_only=True):
    """An uploaded table, either as `text` or as the bytes of a CSV `file` in base64."""

    text: str = ""  # The table as text, such as cells pasted from a spreadsheet.
    file: bytes = b""  # A CSV file in base64, in place of `text`.


class OrderTableSource(TableSource, frozen=True, kw_only=True):
    """An uploaded table of orders, either as `text` or as the bytes of a CSV `file` in base64.

    `ignore_columns` names unknown columns to skip.
    """

    # The titles of unknown columns to skip.
    ignore_columns: Annotated[list[str], Meta(max_length=COLUMNS_MAX)] = []  # noqa: RUF012 (msgspec copies it)


async def orders(call: Call) -> Result:
    """Parse an uploaded table of orders without placing them.

    Invalid cells and unknown columns are listed in `problems`.
    """
    source = source_of(call.body)
    listed = call.context.machine.instruments
    request_cost.count(len(listed))
    prices = {name: Decimal(render.price(one, one.last_ticks)) for name, one in listed.items()}
    mains = main_contracts(call.context.machine)
    return Result(await trio.to_thread.run_sync(read_orders, source, prices, call.body.ignore_columns, mains))


async def holidays(call: Call) -> Result:
    """Parse an uploaded table of holidays without adding them. Invalid lines are listed in `problems`."""
    return Result(await trio.to_thread.run_sync(read_holidays, source_of(call.body)))


def source_of(body: TableSource) -> bytes | str:
    """Return the uploaded table's text or file content, and charge its size to the rate limit. Raises ApiError."""
    if body.text and body.file:
        raise Malformed("send either `text` or `file`, not both", zh="文本和文件只能提供其中一个")
    source = body.file or body.text
    request_cost.count(len(source) // BYTES_PER_ROW)
    return source


ROUTES: Final[tuple[Route, ...]] = (
    Route("POST", "/api/order/read-table", any_of(P.BATCH_ORDER), Access.READ, orders, ReadQuery,
          BodyReader(OrderTableSource)),
    Route("POST", "/admin/holidays/read-table", any_of(P.MODIFY_INSTRUMENT), Access.READ, holidays, ReadQuery,
          BodyReader(TableSource)),
)  # fmt: skip
