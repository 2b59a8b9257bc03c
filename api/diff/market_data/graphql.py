"""Answers the GraphQL queries with which the TqSdk client library looks up instruments.

Clients send fragments for every instrument class, so the schema defines them all, although only futures are listed.
Queries run one at a time in a thread, and results are cached for all clients.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import msgspec
import trio
from cachetools import LRUCache

from api.access.limits import request_cost
from api.base.schemas.encoding import encode
from api.diff.market_data.symbols import Made, Node, Symbols

if TYPE_CHECKING:
    from graphql import GraphQLSchema

TQSDK_EXCHANGES: Final = ("CFFEX", "CZCE", "DCE", "GFEX", "INE", "SHFE")
TOKENS_MAX: Final = 20_000  # per query
CELLS_MAX: Final = 500_000  # instruments times fields in one result; a result this large takes seconds
UNKNOWN_NAMED_MAX: Final = 10  # unknown instruments named in an error
CACHED_RESULTS_MAX: Final = 64  # size of the result cache
# Bytes per row of request cost when a query runs; its thread competes with the node for the GIL.
BYTES_PER_ROW: Final = 20
KEPT_BYTES_PER_ROW: Final = 2_000  # bytes per row of request cost when a cached result is sent

_VOLUMES: Final = " ".join(
    f"{prefix}{bound}_{kind}_order_volume: Int"
    for prefix in ("", "open_", "close_")
    for bound in ("max", "min")
    for kind in ("limit", "market")
)
_BASIC: Final = """
  instrument_id: String ins_id: String exchange_id: String class: String trading_day: String trading_time: tradingTime
  instrument_name: String english_name: String instrument_name_wh: String py_wh: String
  price_tick: Float price_decs: Int
  derivatives(class: [Class], exchange_id: [String], expired: Boolean, timestamp: Int64): derivativeConnection
  derivative(class: Class, exchange_id: String, expired: Boolean): derivativeConnection
"""
_TRADEABLE: Final = """
  pre_close: Float upper_limit: Float lower_limit: Float volume_multiple: Float quote_multiple: Float
"""
_SECURITIES: Final = """
  status: String currency: String face_value: Float public_float_share_quantity: Int64
  first_trading_datetime: Int64 first_trading_day: Int64 buy_volume_unit: Float sell_volume_unit: Float
"""
_UNDERLYING: Final = "underlying: derivativeConnection"
_ENDING: Final = f"expired: Boolean expire_datetime: Int64 {_VOLUMES}"
_HELD: Final = """
  settlement_price: Float pre_open_interest: Int64 pre_open_interest2: Int64 position_limit: Int
  product_short_name: String
"""
_SCHEMA: Final = f"""
schema {{ query: rootQuery }}
scalar Int64
enum Class {{ BOND COMBINE CONT FUND FUTURE INDEX OPTION SPOT STOCK }}
enum Category {{
  AGRICULTURAL CHEMICAL COAL EQUITY_INDEX FERROUS GRAIN GREASE LIGHT_INDUSTRY NONFERROUS_METALS OIL PRECIOUS_METALS
  SOFT_COMMODITY TREASURY_BOND
}}
interface basic {{ {_BASIC} }}
interface tradeable {{ {_TRADEABLE} }}
interface securities {{ {_SECURITIES} }}
interface derivative {{ {_UNDERLYING} }}
type tradingTime {{ day: [[String]] night: [[String]] }}
type categoryInfo {{ id: String name: String }}
type derivativeConnection {{ count: Int edges: [derivativeEdges] }}
type derivativeEdges {{ node: allClassUnion underlying_multiple: Float }}
type future implements basic & tradeable {{
  {_BASIC} {_TRADEABLE} {_ENDING} {_HELD} product_id: String product_short_name_wh: String categories: [categoryInfo]
  delivery_year: Int delivery_month: Int margin: Float commission: Float mmsa: Boolean open_limit: Int
}}
type option implements basic & tradeable & derivative {{
  {_BASIC} {_TRADEABLE} {_UNDERLYING} {_ENDING} {_HELD} call_or_put: String exercise_type: String strike_price: Float
  last_exercise_datetime: Int64 last_exercise_day: Int64
}}
type combine implements basic {{ {_BASIC} {_ENDING} product_id: String leg1: allClassUnion leg2: allClassUnion }}
type index implements basic {{ {_BASIC} index_multiple: Float }}
type spot implements basic & tradeable {{ {_BASIC} {_TRADEABLE} }}
type cont implements basic & tradeable & derivative {{ {_BASIC} {_TRADEABLE} {_UNDERLYING} }}
type bond implements basic & tradeable & securities {{
  {_BASIC} {_TRADEABLE} {_SECURITIES} maturity_date: Int64 maturity_datetime: Int64
}}
type fund implements basic & tradeable & securities {{
  {_BASIC} {_TRADEABLE} {_SECURITIES} cash_dividend_ratio: [String]
}}
type stock implements basic & tradeable & securities {{
  {_BASIC} {_TRADEABLE} {_SECURITIES} cash_dividend_ratio: [String] stock_dividend_ratio: [String]
}}
union allClassUnion = future | index | option | combine | spot | cont | stock | bond | fund
type rootQuery {{
  multi_symbol_info(
    instrument_id: [String], class: [Class], exchange_id: [String], product_id: [String], expired: Boolean,
    has_night: Boolean, has_derivatives: Boolean, categories: [Category], timestamp: Int64
  ): [allClassUnion]
  symbol_info(
    instrument_id: String, class: Class, exchange_id: String, product_id: String, expired: Boolean, has_night: Boolean,
    has_derivatives: Boolean
  ): [allClassUnion]
}}
"""


class ContractQueries:
    """Runs and caches the GraphQL queries of all clients of one API server."""

    def __init__(self, symbols: Symbols) -> None:
        self._symbols = symbols
        self._query_lock = trio.Lock()
        self._answers: LRUCache[tuple[Made, bytes], dict[str, Any]] = LRUCache(CACHED_RESULTS_MAX)

    async def ask(self, query: str, variables: dict[str, Any] | None, *, strict: bool = False) -> dict[str, Any]:
        """Run a GraphQL query and return its encoded `result` or `error`.

        If `strict` is true, asking for an unknown instrument is an error.
        """
        asked = encode([query, variables, strict])
        async with self._query_lock:
            key = self._symbols.made_of(), asked
            known = self._answers.get(key)
            if known is None:
                nodes = await self._symbols.nodes()
                answered = await trio.to_thread.run_sync(answer, nodes, query, variables, strict)
                known = {key: msgspec.Raw(encode(value)) for key, value in answered.items()}
                request_cost.count((len(asked) + sum(map(len, known.values()))) // BYTES_PER_ROW)
                self._answers[key] = known
            request_cost.count(sum(map(len, known.values())) // KEPT_BYTES_PER_ROW)
            return known


@lru_cache(maxsize=1)
def _schema() -> GraphQLSchema:
    from graphql import build_schema

    return build_schema(_SCHEMA)


def answer(nodes: list[Node], query: str, variables: dict[str, Any] | None, strict: bool = False) -> dict[str, Any]:
    """Execute a GraphQL query about instruments. An invalid query returns an `error` instead of raising."""
    from graphql import FieldNode, GraphQLError, execute_sync, parse, validate, visit
    from graphql.language import Visitor

    class Count(Visitor):
        fields = 0

        def enter_field(self, node: FieldNode, *_: Any) -> None:
            self.fields += 1

    try:
        document = parse(query, max_tokens=TOKENS_MAX)
        errors = validate(_schema(), document, max_errors=1)
        if errors:
            return {"error": str(errors[0].message)}
        count = Count()
        visit(document, count)
        root = Root(nodes, count.fields, strict)
        result = execute_sync(_schema(), document, root, variable_values=variables)
    except (GraphQLError, RecursionError) as error:
        return {"error": str(error) or "the query is nested too deeply"}
    if result.errors:
        return {"error": str(result.errors[0].message)}
    return {"result": result.data}


class Root:
    """The resolvers for the top-level fields of the GraphQL instrument schema. graphql-core calls them with keyword
    arguments.
    """

    def __init__(self, nodes: list[Node], fields: int, strict: bool = False) -> None:
        self._nodes = nodes
        self._fields = fields
        self._strict = strict

    def multi_symbol_info(self, _info: Any, **wanted: Any) -> list[Node]:
        """Resolve a GraphQL instrument search: return the instruments that match all the given filters. A search that
        names no contract, product or exchange finds only the contracts of China's exchanges.

        Raises ValueError if the result is too large, or in strict mode if an `instrument_id` is unknown.
        """
        if self._strict and isinstance(names := wanted.get("instrument_id"), list):
            known = {one["instrument_id"] for one in self._nodes}
            if unknown := [str(name)[:64] for name in names if name not in known]:
                raise ValueError(f"合约不存在 (no such contract): {', '.join(unknown[:UNKNOWN_NAMED_MAX])}")
        found = [one for one in self._nodes if all(_fits(one, name, value) for name, value in wanted.items())]
        if not any(wanted.get(name) for name in ("instrument_id", "exchange_id", "product_id")):
            found = [one for one in found if _is_known_to_tqsdk(one)]
        if len(found) * self._fields > CELLS_MAX:
            raise ValueError(
                f"result too large: {len(found)} instruments with {self._fields} fields; request fewer "
                "instruments or fields"
            )
        return found

    symbol_info = multi_symbol_info


def _is_known_to_tqsdk(one: Node) -> bool:
    """Return False for a contract or a continuous series to which TqSdk refuses to subscribe, such as SIM.GOOG."""
    return one["instrument_id"].rpartition("@")[2].partition(".")[0] in TQSDK_EXCHANGES


def _fits(one: Node, name: str, wanted: Any) -> bool:
    if wanted is None or name == "timestamp":
        return True
    if name == "has_night":
        return bool(one["trading_time"]["night"]) is wanted
    if name == "has_derivatives":
        return wanted is False
    if name == "categories":
        return False
    return one[name] in wanted if isinstance(wanted, list) else bool(one[name] == wanted)
