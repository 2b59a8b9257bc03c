"""The type of `data` in each route's response, for OpenAPI.

Most types come from the client's declarations. Routes whose client method returns only part of the response, or
returns it undecoded, are listed here.
"""

from __future__ import annotations

import inspect
from typing import Any, Final

import msgspec

from api.base.errors import ErrorBody
from api.server.spec import changes
from qaexchange.bodies import (
    accounts,
    contests,
    history,
    limits,
    logins,
    market,
    mifi,
    nodes,
    orders,
    outcomes,
    positions,
    qifi,
    trades,
    users,
)
from qaexchange.bodies.admin import cluster, imports, managed, monitoring, oversight, playback, products, statistics
from qaexchange.bodies.admin.fix_sessions import FixSessionControlled
from qaexchange.bodies.ctp import CtpSettings
from qaexchange.bodies.receipts import Receipt
from qaexchange.calls import Calls
from qaexchange.operation import Endpoint, Operation


class BatchRow(msgspec.Struct):
    """The result of one order or cancel in a batch request."""

    index: int  # the item's position in the request, from 0
    success: bool
    data: orders.OrderResult | None
    error: ErrorBody | None
    receipt: Receipt | None


class BatchResult(msgspec.Struct):
    """The results of a batch, one per item, in request order."""

    total: int
    success_count: int
    failed_count: int
    results: list[BatchRow]


_NAMED: Final[dict[tuple[str, str], tuple[Any, ...]]] = {
    # Client methods that make several requests or return only part of the response.
    ("POST", "/api/auth/login"): (users.Login,),
    ("GET", "/api/auth/sessions"): (logins.Sessions,),
    ("DELETE", "/api/auth/sessions/<session_id>"): (logins.SessionEnded,),
    ("GET", "/api/auth/keys"): (logins.Keys,),
    ("DELETE", "/api/auth/keys/<key_id>"): (logins.KeyEnded,),
    ("POST", "/api/auth/second-factor/confirm"): (logins.RecoveryCodes,),
    ("POST", "/api/auth/second-factor/end"): (logins.OwnFactorEnded,),
    ("POST", "/admin/import/users"): (imports.ImportedUsers,),
    ("POST", "/admin/import/accounts"): (imports.ImportedAccounts,),
    ("POST", "/admin/contests/<contest_id>/import-entrants"): (imports.ImportedEntrants,),
    ("POST", "/api/auth/reset"): (outcomes.TokensRevoked,),
    ("PUT", "/api/auth/email"): (outcomes.ProfileSet,),
    ("POST", "/admin/users/<user_id>/end-second-factor"): (logins.FactorEnded,),
    ("GET", "/api/user/<user_id>/accounts"): (accounts.AccountList,),
    ("GET", "/api/account/<account_id>/banks"): (accounts.Banks,),
    ("GET", "/api/account/<account_id>/qifi"): (qifi.Qifi,),
    ("POST", "/api/order/submit"): (orders.OrderResult, orders.DryRun),
    ("POST", "/api/order/bracket"): (orders.OrderResult,),
    ("POST", "/api/order/cancel"): (orders.OrderResult,),
    ("PUT", "/api/order/modify/<order_id>"): (orders.OrderResult,),
    ("POST", "/api/order/cancel-all"): (orders.CancelAllResult,),
    ("POST", "/api/order/batch"): (BatchResult,),
    ("POST", "/api/order/batch-cancel"): (BatchResult,),
    ("GET", "/api/position/account/<account_id>"): (positions.Positions,),
    ("GET", "/api/position/account/<account_id>/lots"): (positions.Lots,),
    ("GET", "/api/position/<user_id>"): (positions.Positions,),
    ("GET", "/api/market/instruments"): (market.Instruments,),
    ("GET", "/api/market/trades/<instrument_id>"): (trades.PublicTrades,),
    ("GET", "/api/market/quotes"): (market.Quotes,),
    ("GET", "/api/market/kline/<instrument_id>"): (history.QueryResult, mifi.Mifi),
    ("GET", "/api/data/changes"): (changes.ChangePage,),
    ("POST", "/api/data/query"): (history.QueryResult,),
    ("GET", "/admin/instruments"): (managed.InstrumentRows,),
    ("GET", "/admin/products"): (products.ProductRows,),
    ("GET", "/admin/calendar"): (managed.CalendarDefinitions,),
    ("GET", "/api/contests"): (contests.Contests,),
    ("GET", "/admin/contests/<contest_id>/entrants"): (contests.Entrants,),
    ("GET", "/admin/contests/<contest_id>/pairs"): (contests.EntrantPairs,),
    ("DELETE", "/admin/contests/<contest_id>"): (contests.ContestDeleted,),
    ("DELETE", "/admin/contests/<contest_id>/entrants/<user_id>"): (contests.EntrantRemoved,),
    ("GET", "/api/errors"): (nodes.Catalogue,),
    ("POST", "/admin/market/resume"): (managed.MarketHalt,),
    ("POST", "/admin/playback/step"): (playback.Playback,),
    ("POST", "/admin/recordings/write"): (playback.RecordingFile,),
    ("POST", "/admin/recordings/read"): (playback.RecordingContent,),
    ("GET", "/api/ctp"): (CtpSettings,),
    ("GET", "/api/limits"): (limits.Limits,),
    # Commands whose client methods return the receipt.
    ("POST", "/api/auth/register"): (outcomes.Registered,),
    ("POST", "/api/auth/password"): (outcomes.NewPassword,),
    ("POST", "/api/auth/logout"): (outcomes.TokensRevoked,),
    ("POST", "/admin/password-recovery"): (outcomes.Recovered,),
    ("POST", "/api/account/open"): (accounts.OpenedAccount,),
    ("POST", "/api/account/deposit"): (outcomes.FundsMoved,),
    ("POST", "/api/account/withdraw"): (outcomes.FundsMoved,),
    ("POST", "/api/account/transfer"): (outcomes.FundsMoved,),
    ("DELETE", "/admin/announcements/<announcement_id>"): (outcomes.Withdrawn,),
    ("POST", "/admin/users"): (outcomes.Registered,),
    ("POST", "/admin/users/<user_id>/roles"): (outcomes.RolesChanged,),
    ("POST", "/admin/users/<user_id>/freeze"): (outcomes.UserStatus,),
    ("POST", "/admin/users/<user_id>/unfreeze"): (outcomes.UserStatus,),
    ("POST", "/admin/users/<user_id>/issued-keys/take-over"): (logins.IssuedKeys,),
    ("DELETE", "/admin/users/<user_id>/issued-keys"): (logins.IssuedKeys,),
    ("POST", "/admin/users/<user_id>/reset-password"): (outcomes.TokensRevoked,),
    ("POST", "/admin/fix-sessions"): (FixSessionControlled,),
    ("GET", "/admin/users/<user_id>/sessions"): (logins.Sessions,),
    ("DELETE", "/admin/users/<user_id>/sessions/<session_id>"): (logins.SessionEnded,),
    ("GET", "/admin/users/<user_id>/keys"): (logins.Keys,),
    ("DELETE", "/admin/users/<user_id>/keys/<key_id>"): (logins.KeyEnded,),
    ("POST", "/admin/users/<user_id>/lift-delays"): (outcomes.DelaysLifted,),
    ("DELETE", "/admin/users/<user_id>"): (outcomes.UserStatus,),
    ("POST", "/admin/accounts/<account_id>/freeze"): (outcomes.AccountFreeze,),
    ("POST", "/admin/accounts/<account_id>/unfreeze"): (outcomes.AccountFreeze,),
    ("POST", "/admin/accounts/<account_id>/close"): (outcomes.AccountClosed,),
    ("PUT", "/admin/accounts/<account_id>/limits"): (outcomes.LimitsSet,),
    ("POST", "/admin/deposit"): (outcomes.FundsMoved,),
    ("POST", "/admin/withdraw"): (outcomes.FundsMoved,),
    ("DELETE", "/admin/instrument/<instrument_id>"): (outcomes.InstrumentStatus,),
    ("POST", "/admin/instrument/<instrument_id>/status"): (outcomes.InstrumentStatus,),
    ("POST", "/admin/calendar"): (outcomes.CalendarSet,),
    ("PUT", "/admin/risk/position-limits"): (outcomes.LimitsSet,),
    ("PUT", "/admin/risk/parameters"): (outcomes.Done,),
    ("POST", "/admin/risk/fund/cover"): (outcomes.FundsMoved,),
    ("POST", "/admin/settlement/set-price"): (outcomes.PricesSet,),
    ("POST", "/admin/settlement/batch-set-prices"): (outcomes.PricesSet,),
    ("POST", "/admin/settlement/remove-price"): (outcomes.PricesSet,),
    # Reports that the client returns undecoded.
    ("GET", "/api/data/statistics/trades"): (statistics.TradeStatistics,),
    ("GET", "/api/data/statistics/pnl"): (statistics.ProfitStatistics,),
    ("GET", "/api/data/statistics/risk"): (statistics.RiskStatistics,),
    ("GET", "/api/data/statistics/rankings"): (statistics.Rankings,),
    ("GET", "/api/data/analysis/position/<account_id>"): (statistics.PositionAnalysis,),
    ("GET", "/admin/monitoring/storage"): (monitoring.StorageReport,),
    ("GET", "/admin/monitoring/accounts"): (monitoring.AccountsReport,),
    ("GET", "/admin/monitoring/capital"): (monitoring.CapitalReport,),
    ("GET", "/admin/monitoring/performance"): (monitoring.PerformanceReport,),
    ("GET", "/admin/monitoring/orderbooks"): (monitoring.BooksReport,),
    ("GET", "/admin/monitoring/system"): (monitoring.SystemReport,),
    ("GET", "/admin/market/trades"): (oversight.WholeTradePage,),
    ("GET", "/admin/market/orders"): (orders.OrderPage,),
    ("GET", "/admin/market/orderbook/<instrument_id>"): (oversight.OrderQueues,),
    ("GET", "/admin/market/depth/<instrument_id>"): (oversight.MarketDepth,),
    ("GET", "/admin/market/instruments/active"): (market.Instruments,),
    ("GET", "/admin/market/statistics"): (oversight.MarketStatistics,),
    ("GET", "/admin/market/turnover"): (oversight.Turnover,),
    ("GET", "/admin/transactions"): (oversight.TransactionPage,),
    ("GET", "/admin/audit/logs"): (oversight.DecisionPage,),
    ("GET", "/admin/audit/logs/<log_id>"): (oversight.Decision,),
    ("GET", "/admin/log/<index>"): (oversight.LogEntry,),
    # Nodes and their cluster.
    ("GET", "/"): (cluster.About,),
    ("GET", "/livez"): (cluster.Alive,),
    ("GET", "/readyz"): (cluster.Verdict,),
    ("GET", "/health"): (cluster.Verdict,),
    ("GET", "/health/caught-up"): (cluster.Verdict,),
    ("GET", "/api/cluster"): (cluster.ClusterStatus,),
    ("GET", "/api/cluster/leader"): (nodes.Leader,),
    ("GET", "/api/cluster/elections"): (cluster.Elections,),
    ("POST", "/admin/cluster/snapshot"): (cluster.SnapshotWritten,),
    ("POST", "/admin/cluster/members"): (cluster.MembersChanged,),
    ("POST", "/admin/cluster/transfer"): (cluster.LeaderChanged,),
    ("POST", "/admin/cluster/rules"): (cluster.RulesRaised,),
}


def response_types() -> dict[tuple[str, str], tuple[Any, ...]]:
    """Return the possible types of each route's response data, keyed by HTTP method and path."""
    found: dict[tuple[str, str], tuple[Any, ...]] = {}
    for _, call in inspect.getmembers(Calls):
        if isinstance(call, Operation) and isinstance(call.start, Endpoint):
            endpoint, kind = call.start, call.start.answer
            if isinstance(kind, type) and issubclass(kind, msgspec.Struct) and kind is not Receipt:
                found[endpoint.method, endpoint.path] = (kind,)
    return found | _NAMED
