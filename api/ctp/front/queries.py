"""The `ReqQry…` requests of a trading session."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import chain
from typing import Final

from api.access.limits.quote_wait import batches
from api.ctp.front.conditionals import ConditionalOrders
from api.ctp.front.flow import PrivateFlow
from api.ctp.front.frames import Request
from api.ctp.front.login import Login, all_pages
from api.ctp.front.market import read_quotes
from api.ctp.interface.layout import ENCODING, Row
from api.ctp.records import market, new_orders, orders, positions
from api.ctp.records.common import EXCHANGES, compact, is_visible, moment, names
from qaexchange import ClientError, NotFound, Position
from qaexchange.paging import PAGE_SIZE

Query = Callable[[Row], Awaitable[Iterable[Row]]]

STATEMENT_PIECE_BYTES: Final = 500
# The exchange has none of these, so an empty result is the right answer.
_EMPTY: Final = (
    "CombAction", "EWarrantOffset", "ExecOrder", "ForQuote", "InvestorPositionCombineDetail", "OptionInstrCommRate",
    "OptionInstrTradeCost", "OptionSelfClose", "ParkedOrder", "ParkedOrderAction", "Quote",
)  # fmt: skip
_FILTERS: Final = ("ExchangeID", "InstrumentID", "ExchangeInstID", "ProductID", "ProductClass", "OrderSysID", "TradeID")


class Queries:
    """`by_name` has a function for each supported query, which returns its rows before they are filtered."""

    def __init__(
        self,
        login: Login,
        flow: PrivateFlow,
        conditionals: ConditionalOrders,
        *,
        strict: bool,
        reconnected: bool = False,
    ) -> None:
        self._login = login
        self._market = login.market
        self._flow = flow
        self._conditionals = conditionals
        self._strict = strict
        self._reconnected = reconnected
        self._earlier_sides: list[tuple[str, str]] | None = None
        queries: dict[str, Query] = {
            "BrokerTradingParams": self._trading_parameters,
            "ClassifiedInstrument": self._instruments,
            "DepthMarketData": self._quotes,
            "Exchange": self._exchanges,
            "Instrument": self._instruments,
            "InstrumentCommissionRate": self._commissions,
            "InstrumentMarginRate": self._instruments,
            "InstrumentOrderCommRate": self._instruments,
            "Investor": self._investor,
            "InvestorPosition": self._positions,
            "InvestorPositionDetail": self._lots,
            "MaxOrderVolume": self._max_volume,
            "Notice": self._announcements,
            "Order": self._orders,
            "Product": self._products,
            "SettlementInfo": self._statement,
            "SettlementInfoConfirm": self._confirmation,
            "Trade": self._trades,
            "TradingAccount": self._funds,
            "TradingCode": self._exchanges,
            "TradingNotice": self._notices,
            **dict.fromkeys(_EMPTY, self._nothing),
        }
        self.by_name = {f"ReqQry{name}": query for name, query in queries.items()}
        self.by_name["ReqQueryMaxOrderVolume"] = self._max_volume  # its name before 6.5.1

    async def answer(self, request: Request) -> None:
        """Raises Refusal or ClientError."""
        rows = await self.by_name[request.name](request.row)
        await self._login.link.reply_rows(request, _matching(request.row, rows))

    async def confirm_statement(self, request: Request) -> None:
        self._market.confirmed.setdefault(self._login.account_id, self._market.now_ns())
        (row,) = await self._confirmation(request.row)
        self._login.link.reply(request, row)

    # The market

    async def _exchanges(self, _: Row) -> list[Row]:
        code = {"ClientID": self._login.account_id.rpartition("_")[2], "IsActive": 1, "ClientIDType": "1"}
        return [
            {"ExchangeID": name, "ExchangeName": full, "ExchangeProperty": "0"} | code
            for name, full in EXCHANGES.items()
        ]

    async def _instruments(self, query: Row) -> Iterable[Row]:
        if query.get("ClassType", "") not in ("", "0", "1") or query.get("TradingType") == "2":
            return []  # options, combinations, or contracts that cannot be traded
        return (market.instrument(one, self._market.day) for one in self._market.terms.values())

    async def _products(self, _: Row) -> Iterable[Row]:
        products = {(one.exchange_id, one.product): one for one in self._market.terms.values()}
        return (market.instrument(one, self._market.day) for one in products.values())

    async def _commissions(self, _: Row) -> Iterable[Row]:
        rates = (await self._login.client.fees(self._login.account_id)).rates
        return [market.commission(fees) for fees in rates if fees.instrument_id in self._market.terms]

    async def _quotes(self, query: Row) -> Iterable[Row]:
        client, day, rows = self._login.client, self._market.day, []
        code = query.get("InstrumentID", "").strip()
        if known := [name for name in self._market.terms if name.partition(".")[2] == code]:
            found = [await client.instrument(name) for name in known]
            listed = [one for one in found if one.status not in ("delisted", "expired")]
        else:
            listed = await client.instruments(live=True)
        named = ({"ProductID": one.product, "ProductClass": "1"} | names(one.instrument_id) for one in listed)
        wanted = {f"{row['ExchangeID']}.{row['InstrumentID']}" for row in _matching(query, named)}
        terms = {one.instrument_id: one for one in listed if one.instrument_id in wanted}
        for batch in batches(list(filter(is_visible, terms))):
            for quote in await read_quotes(client, batch, market.DEPTH):
                one, now_ns = terms[quote.tick.instrument_id], self._market.now_ns()
                row = market.quote(one, quote.tick, quote.bids, quote.asks, now_ns, self._market.has_closed(one))
                rows.append(market.dated(row, day, strict=self._strict))
        return rows

    async def _announcements(self, _: Row) -> list[Row]:
        listed = await all_pages(self._login.client.announcements)
        return [{"Content": piece} for one in listed for piece in pieces(f"{one.title}\n{one.content}\n")]

    # The account

    async def _investor(self, _: Row) -> list[Row]:
        account = await self._login.socket.query_account(self._login.account_id)
        return [{"InvestorName": account.account_name, "IsActive": 1, "OpenDate": moment(account.created_at_ns)[0]}]

    async def _trading_parameters(self, _: Row) -> list[Row]:
        return [{"MarginPriceType": "4", "Algorithm": "1", "AvailIncludeCloseProfit": "0", "CurrencyID": "CNY"}]

    async def _funds(self, _: Row) -> list[Row]:
        return [positions.account(await self._login.socket.query_account(self._login.account_id))]

    async def _positions(self, _: Row) -> list[Row]:
        earlier = await self._sides_of_earlier_days()
        held = {one.instrument_id: one for one in await self._flow.positions()}
        totals, terms = self._flow.totals, self._market.terms
        closed = {name: Position(self._login.account_id, name) for name in totals.traded}
        rows = [row for name, one in (closed | held).items() if name in terms for row in totals.rows(one, terms[name])]
        listed = set(map(_position_key, rows))
        empty = [positions.empty(self._login.account_id, terms[name], side) for name, side in earlier if name in terms]
        return rows + [row for row in empty if _position_key(row) not in listed]

    async def _sides_of_earlier_days(self) -> list[tuple[str, str]]:
        """Return the contract and side of the last trades before today, if the program has reconnected.

        vn.py updates only the positions that are listed. Without a record of 0 lots, it would keep a position that was
        closed between its last query and the settlement.
        """
        if not self._reconnected or not self._market.began_ns:
            return []
        if self._earlier_sides is None:
            login = self._login
            try:
                page = await login.client.trades(login.account_id, end_ns=self._market.began_ns, page_size=PAGE_SIZE)
            except ClientError:  # some programs ask for their positions only once; the next query tries again
                return []
            self._earlier_sides = sorted({(fill.instrument_id, positions.side_of(fill)) for fill in page.items})
        return self._earlier_sides

    async def _lots(self, _: Row) -> list[Row]:
        lots, terms = await self._login.client.lots(self._login.account_id), self._market.terms
        held = {one.instrument_id: one for one in await self._flow.positions() if one.instrument_id in terms}
        return [positions.detail(lot, held[name], terms[name]) for lot in lots if (name := lot.instrument_id) in held]

    async def _max_volume(self, query: Row) -> list[Row]:
        terms = await self._market.find(query["ExchangeID"], query["InstrumentID"])
        try:
            trial = await self._login.client.dry_run(new_orders.trial_order(self._login.account_id, terms, query))
        except ClientError as error:
            if "max_volume" not in error.details:
                raise
            return [query | {"MaxVolume": error.details["max_volume"]}]
        return [query | {"MaxVolume": trial.max_volume}]

    async def _orders(self, query: Row) -> Iterable[Row]:
        placed = (await self._login.activity(self._market.began_ns)).orders.values()
        rows = (orders.current(orders.identity(order, orders.key_of(order)), order) for order in placed)
        return _between(query, "InsertTime", chain(rows, self._conditionals.todays_rows()))

    async def _trades(self, query: Row) -> Iterable[Row]:
        placed, fills = await self._login.activity(self._market.began_ns)
        pairs = ((placed[fill.order_id], fill) for fill in fills if not fill.busted)
        rows = (orders.trade(orders.identity(order, orders.key_of(order)), fill) for order, fill in pairs)
        return _between(query, "TradeTime", rows)

    async def _notices(self, _: Row) -> list[Row]:
        return self._flow.notices

    async def _statement(self, query: Row) -> list[Row]:
        client, account_id, day = self._login.client, self._login.account_id, query["TradingDay"]
        if not day:
            settled = (await client.equity_curve(account_id)).points
            if not settled:
                return []
            day = compact(settled[-1].date)
        try:
            text = (await client.statement_text(account_id, new_orders.day_of({"TradingDay": day}, "TradingDay"))).text
        except NotFound:
            return []
        return [{"TradingDay": day, "SequenceNo": n, "Content": piece} for n, piece in enumerate(pieces(text), 1)]

    async def _confirmation(self, _: Row) -> list[Row]:
        time_ns = self._market.confirmed.get(self._login.account_id)
        return [] if time_ns is None else [{"ConfirmDate": self._market.day, "ConfirmTime": moment(time_ns)[1]}]

    async def _nothing(self, _: Row) -> list[Row]:
        return []


def pieces(text: str) -> Iterator[str]:
    """Cut a text into pieces that fit a record. Unlike CTP, never cut inside a character."""
    data, start = text.encode(ENCODING, "replace"), 0
    while start < len(data):
        piece = data[start : start + STATEMENT_PIECE_BYTES].decode(ENCODING, "ignore")
        start += len(piece.encode(ENCODING))
        yield piece


def _position_key(row: Row) -> tuple[str, str, str]:
    return row["ExchangeID"], row["InstrumentID"], row["PosiDirection"]


def _matching(query: Row, rows: Iterable[Row]) -> Iterator[Row]:
    wanted = {name: text for name in _FILTERS if (text := query.get(name, "").strip())}
    return (row for row in rows if all(row.get(name, "").strip() == text for name, text in wanted.items()))


def _between(query: Row, name: str, rows: Iterable[Row]) -> Iterator[Row]:
    start, end = query[f"{name}Start"], query[f"{name}End"] or "24"
    return (row for row in rows if start <= row[name] <= end)
