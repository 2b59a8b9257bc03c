"""The list of all limits that users can reach, which is the source of `GET /api/limits` and docs/limits.md.

Add every new limit of the exchange or the API here, and then run `python -m api.server.spec.limits`. Per-user quotas of
shared capacity are in `node.exchange.limits.quotas`.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from typing import Final

from api.access.identity import attempt_limits, hash_queue, passwords
from api.access.limits import concurrency, defaults, listener, pacing, request_cost
from api.base.ports import QueryLimits
from api.base.schemas import previews as preview_schemas
from api.base.schemas import trading as trading_schemas
from api.base.settings import ApiSettings
from api.diff import endpoints, notices, orders, past_trades
from api.diff.market_data import bars, chart_quota, charts, graphql, market
from api.fix import market_data as fix_market_data
from api.operations.responses import qifi
from api.operations.tables import orders as order_tables
from api.operations.tables import reader as table_reader
from api.services import registration_quota
from api.services.shared import Services
from api.socket_backend.fix import streams as fix_streams
from api.socket_backend.publishing import private
from api.transport.sockets import outbox
from api.transport.sockets.connection import FRAGMENTS_MAX, SLOW_GRACE_S
from api.ws import pipeline, requests, session, subscriptions
from node.exchange import types
from node.exchange.admin import contests
from node.exchange.execution import private_orders
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.ledger import Account
from node.exchange.identity import cancel_on_disconnect, credentials
from node.exchange.identity.users import User
from node.exchange.limits import quotas, work_budget
from node.exchange.machine import Machine
from node.exchange.markets import history_import
from node.exchange.stops import brackets, conditionals
from node.views import tape
from qaexchange.bodies.limits import Limit


@dataclass(frozen=True, slots=True)
class Values:
    """The current values of the configurable limits, from `cluster.toml` and the risk parameters.

    `Values()` holds the defaults.
    """

    api: ApiSettings = field(default_factory=ApiSettings)
    history: QueryLimits = field(default_factory=QueryLimits)
    risk: RiskParameters = field(default_factory=RiskParameters)


@dataclass(frozen=True, slots=True)
class LimitSpec:
    """The definition of one limit that users can reach, such as the number of open orders per account.

    `most` is its value: a number, the name of a setting in `Values` (where 0 means unlimited), or a per-user quota.
    """

    name: str
    what: str
    whom: str
    most: int | str | quotas.Quota
    beyond: str
    used: Callable[[Services, User], int] | None = None
    taken: Callable[[Machine], int] | None = None  # for a quota: the usage of all users together
    setting: str = ""
    times: int = 1  # multiplies a configured value

    def number(self, values: Values) -> int | None:
        """Return the limit's value under the given settings, or None if it is unlimited."""
        if isinstance(self.most, quotas.Quota):
            return self.most.plenty
        return self.most if isinstance(self.most, int) else int(attrgetter(self.most)(values) * self.times) or None

    def set_by(self) -> str:
        """Return the setting or role that changes this limit; empty if it is fixed."""
        if self.setting or not isinstance(self.most, str):
            return self.setting
        table, name = self.most.split(".")
        return f"[{table}] {name}"


def _fullest(kept: Callable[[Account], int], services: Services, user: User) -> int:
    return max(map(kept, user.accounts.values()), default=0)


def _of_fullest(kept: Callable[[Account], int]) -> Callable[[Services, User], int]:
    """Return a function that measures a user's usage of a per-account limit, as the maximum over the user's
    accounts.
    """
    return partial(_fullest, kept)


USER, ACCOUNT, ADDRESS, SOCKET, REQUEST = "user", "account", "address", "socket", "request"
NODE, EXCHANGE = "node", "exchange"
OVERLOADED: Final = "503 `OVERLOADED` with a retry delay"
TOO_MANY: Final = "429 with a retry delay"
OLDEST_EVICTED: Final = "the oldest is evicted from memory and stays in the history"
LARGEST_EVICTED: Final = "the heaviest user's oldest is evicted from memory and stays in the history"
REFUSED: Final = "rejected"
NOTIFIED: Final = "rejected in a notification"


def _when_full(limit: int) -> str:
    return (
        f"{OVERLOADED}; {concurrency.spare(limit)} extra slots are for clients with fewer than "
        f"{concurrency.LIGHT_USER_SLOTS}, and {concurrency.reserved(limit)} for administrators"
    )


LIMITS: Final = (
    # Per user
    LimitSpec("accounts", "accounts, including those closed in the last day", USER, quotas.ACCOUNTS,
              "rejected (`TOO_MANY_ACCOUNTS`); an administrator can open more for the user",
              lambda services, user: services.context.machine.former.held_by(user),
              lambda machine: machine.former.held(machine.accounts)),
    LimitSpec("live_orders", "open orders", USER, quotas.LIVE_ORDERS, "rejected (`TOO_MANY_ORDERS`)",
              lambda services, user: user.live_orders, lambda machine: machine.matcher.live_count),
    LimitSpec("conditional_orders", "pending conditional orders", USER, quotas.CONDITIONALS,
              "rejected (`TOO_MANY_CONDITIONALS`)",
              lambda services, user: user.waiting_conditionals, lambda machine: machine.triggers.waiting_count),
    LimitSpec("request_ids", "idempotency keys used in the last minute", USER, quotas.REQUEST_IDS,
              "rejected (`REQUEST_MEMORY_FULL`); older keys are evicted, and sequenced keys sooner",
              lambda services, user: user.requests.total, lambda machine: machine.ids.total),
    LimitSpec("entry_work", f"cancels in one log entry; a trade counts as {work_budget.EVENTS_PER_TRADE}", USER,
              work_budget.EVENTS_PER_ENTRY, "further requests get 429 (`TOO_MUCH_AT_ONCE`) with a retry delay"),
    LimitSpec("sockets", "open WebSockets on one node", USER, "api.user_sockets_max", "closed (4429)",
              lambda services, user: services.context.hub.session_registry.count(user.user_id, "")),
    LimitSpec("requests_per_second",
              "REST requests per second; cancels get the same number again once these are used up", USER,
              "api.requests_per_second", TOO_MANY),
    LimitSpec("rows_per_second", f"rows per second in responses of more than {request_cost.ORDINARY_ROWS} rows "
        f"({request_cost.ORDINARY_SOCKET_ROWS} on WebSockets), while the node is busy",
              USER, "api.row_rate", f"large requests get {TOO_MANY}; most DIFF requests wait instead",
              setting="[api] rows_per_second"),
    LimitSpec("fix_sessions", "FIX sessions, connected or not", USER, fix_streams.USER_SESSIONS_MAX,
              f"the longest idle one is deleted; the limit is {fix_streams.CROWDED_USER_SESSIONS_MAX} once the "
              "exchange has half of all FIX sessions",
              lambda services, user: len(services.context.hub.fix.of_user(user.user_id))),
    LimitSpec("socket_requests_per_second", "WebSocket queries, subscriptions and token refreshes per second", USER,
              "api.socket_requests_per_second", TOO_MANY),
    LimitSpec("orders_per_second",
              f"orders per second; {defaults.CANCELS_PER_ORDER} times as many cancels and modifications", USER,
              "api.orders_per_second", TOO_MANY),
    LimitSpec("login_days", "days that a session lasts, even if its token is refreshed", USER, "api.login_days",
              "401; log in again"),
    LimitSpec("idle_minutes", "minutes that a session may be idle", USER, "api.idle_minutes", "401; log in again"),
    LimitSpec("password_mails", "password reset emails per hour", USER, attempt_limits.PER_NAME, TOO_MANY),
    LimitSpec("key_mails", "emails per hour about new API keys", USER, attempt_limits.PER_NAME,
              "further emails are not sent"),
    LimitSpec("recovery_codes", "two-factor recovery codes", USER,
              credentials.RECOVERY_CODES_MAX,
              "each works once; setting up two-factor authentication again issues new ones"),
    LimitSpec("keys", "API keys", USER, credentials.KEYS_MAX, REFUSED, lambda services, user: len(user.keys)),
    LimitSpec("armed_sessions", "sessions with cancel-on-disconnect", USER, cancel_on_disconnect.ARMED_PER_USER_MAX,
              REFUSED,
              lambda services, user: user.armed_sessions),
    LimitSpec("listed_logins", "sessions in the session list", USER, credentials.LOGINS_MAX,
              "the oldest is not listed"),
    LimitSpec("ended_logins", "sessions revoked individually in the last month", USER, credentials.LOGINS_ENDED_MAX,
              "rejected; logging out still revokes all sessions"),
    LimitSpec("chart_bars", "bars and ticks in DIFF charts on one node", USER, chart_quota.BARS,
              "a series that no client has open is rejected in a notification"),
    # Per account
    LimitSpec("account_live_orders", "open orders", ACCOUNT, "risk.orders_alive_max", "rejected (`TOO_MANY_ORDERS`)",
              _of_fullest(lambda account: len(account.live)), setting="administrators, for all accounts or one"),
    LimitSpec("account_conditional_orders", "pending conditional orders", ACCOUNT,
              types.CONDITIONALS_ALIVE_PER_ACCOUNT_MAX, "rejected (`TOO_MANY_CONDITIONALS`)",
              _of_fullest(Account.pending_conditionals)),
    LimitSpec("position_bracket_legs", "pending stop losses and take profits in one instrument", ACCOUNT,
              brackets.LEGS_PER_POSITION_MAX, "rejected (`TOO_MANY_CONDITIONALS`)"),
    LimitSpec("account_finished_orders", "finished orders in memory", ACCOUNT, types.FINISHED_ORDERS_PER_ACCOUNT_MAX,
              f"{OLDEST_EVICTED}. Settlement also evicts those older than 30 days",
              _of_fullest(lambda account: len(account.finished))),
    LimitSpec("account_ended_conditional_orders", "finished conditional orders in memory", ACCOUNT,
              types.CONDITIONALS_ENDED_PER_ACCOUNT_MAX, OLDEST_EVICTED,
              _of_fullest(lambda account: len(account.ended_conditionals))),
    LimitSpec("account_transactions", "deposits and withdrawals in memory", ACCOUNT, types.FUNDS_FLOWS_KEPT,
              OLDEST_EVICTED,
              _of_fullest(lambda account: len(account.flows))),
    LimitSpec("position_lots", "separate lots per position side, of today and of earlier days each", ACCOUNT,
              types.POSITION_LOTS_MAX, "new fills join the newest lot"),
    LimitSpec("account_statements", "daily statements in memory", ACCOUNT, types.RECENT_STATEMENTS_KEPT,
              OLDEST_EVICTED, _of_fullest(lambda account: len(account.statements))),
    LimitSpec("account_trades", "trades in memory", ACCOUNT, tape.ACCOUNT_FILLS_MAX, OLDEST_EVICTED),
    LimitSpec("qifi_trades", "today's trades in a QIFI document", ACCOUNT, qifi.TRADES_MAX,
              "the newest are included, and the document has `trades_truncated`"),
    # For the whole exchange
    LimitSpec("users", "users, including deleted ones", EXCHANGE, types.USERS_MAX,
              f"rejected. From 50% full, an address may register {registration_quota.NAMES.fair} users a day, and from "
              "90% one (429); only administrators can use the last 1%"),
    LimitSpec("kept_request_ids", "idempotency keys older than a minute", EXCHANGE, types.REQUESTS_OF_ALL_KEPT,
              "the heaviest user's oldest are evicted, unless their orders are open"),
    LimitSpec("administrator_request_ids", "idempotency keys of administrators' requests for customers", EXCHANGE,
              types.REQUESTS_OF_ALL_KEPT, "the oldest are evicted, unless they are younger than a minute"),
    LimitSpec("all_entry_work", "cancels in one log entry", EXCHANGE,
              work_budget.USERS_PER_ENTRY * work_budget.EVENTS_PER_ENTRY,
              "further requests get 429 (`TOO_MUCH_AT_ONCE`) with a retry delay"),
    LimitSpec("instruments", "instruments", EXCHANGE, types.INSTRUMENTS_MAX, REFUSED),
    LimitSpec("finished_orders", "finished orders in memory", EXCHANGE, types.FINISHED_ORDERS_MAX,
              f"{LARGEST_EVICTED}. Each stays for at least {types.FINISHED_ORDERS_STAY_NS // 10**9} s"),
    LimitSpec("ended_conditional_orders", "finished conditional orders in memory", EXCHANGE,
              conditionals.CONDITIONALS_ENDED_MAX, LARGEST_EVICTED),
    LimitSpec("closed_accounts", "closed accounts in memory", EXCHANGE, types.CLOSED_ACCOUNTS_MAX,
              "the heaviest user's oldest is evicted; administrators can find it in the history"),
    LimitSpec("contests", "contests", EXCHANGE, contests.CONTESTS_MAX, REFUSED),
    LimitSpec("contest_entrants", "entrants per contest", EXCHANGE, contests.ENTRANTS_MAX, REFUSED),
    LimitSpec("all_entrants", "entrants of all contests", EXCHANGE, contests.ALL_ENTRANTS_MAX, REFUSED),
    LimitSpec("entrant_fills", "resting orders of one entrant that a market snapshot fills, per side", EXCHANGE,
              private_orders.FILLED_PER_SNAPSHOT, "the others wait for the next snapshot that reaches them"),
    LimitSpec("contest_rounds", "rounds per contest", EXCHANGE, contests.ROUNDS_MAX, REFUSED),
    LimitSpec("contest_days", "daily standings per contest", EXCHANGE, contests.DAYS_KEPT, "the oldest is evicted"),
    LimitSpec("announcements", "announcements", EXCHANGE, types.ANNOUNCEMENTS_MAX, REFUSED),
    LimitSpec("public_trades", "recent trades per instrument", EXCHANGE, tape.PUBLIC_TRADES_MAX, OLDEST_EVICTED),
    LimitSpec("imported_days", "imported trading days per instrument", EXCHANGE, history_import.DAYS_MAX, REFUSED),
    LimitSpec("import_removals", "import removals per instrument", EXCHANGE, history_import.REMOVALS_MAX, REFUSED),
    LimitSpec("calendars", "calendars", EXCHANGE, types.CALENDARS_MAX, REFUSED),
    LimitSpec("alerts", "risk alerts in memory", EXCHANGE, types.ALERTS_KEPT, "the oldest is evicted"),
    LimitSpec("liquidations", "finished liquidations in memory", EXCHANGE, types.LIQUIDATIONS_KEPT,
              "the oldest is evicted"),
    LimitSpec("settlements", "settlement results in memory", EXCHANGE, types.SETTLEMENTS_KEPT, "the oldest is evicted"),
    # Per node
    LimitSpec("connections", "open connections", NODE, "api.connections_max",
              "the oldest unauthenticated connection is closed, or else the newest of a user who holds more than "
              f"1/{defaults.HOLDERS_AT_LEAST} of them (such a user replaces one of their own); otherwise 503. Above "
              "twice the limit, new connections are closed. The open-file limit can lower it"),
    LimitSpec("requests", "REST requests in progress", NODE, defaults.REQUESTS_IN_FLIGHT_MAX,
              _when_full(defaults.REQUESTS_IN_FLIGHT_MAX)),
    LimitSpec("uploads", "request bodies being received", NODE, defaults.UPLOADS_MAX,
              _when_full(defaults.UPLOADS_MAX)),
    LimitSpec("forwarded", "REST requests being forwarded or waiting for a leader", NODE, defaults.FORWARDED_MAX,
          f"{OVERLOADED}; {concurrency.spare(defaults.FORWARDED_MAX)} extra slots are for addresses with fewer than "
              f"{concurrency.LIGHT_USER_SLOTS}"),
    LimitSpec("waiting_connections", "connections waiting to be opened", NODE, listener.WAITING_MAX,
              f"the oldest is closed. Above {pacing.PACED_MAX}, so is one whose client has shut down its sending side"),
    LimitSpec("handshakes", "TLS handshakes in progress", NODE, defaults.HANDSHAKES_MAX, "the oldest is closed"),
    LimitSpec("logins", "queued logins and registrations", NODE, passwords.WAITING_MAX,
              f"{OVERLOADED}, for a user with more than {hash_queue.USER_QUOTA} or else the address with the most. "
              "Administrators who send a token go first"),
    LimitSpec("questions", "concurrent history queries", NODE, "history.processes",
              "503, for a list or K-lines after 5 s in a queue; the last slot is for users with no query running, "
              "and administrators have their own",
              setting="[history] queries_max"),
    LimitSpec("waiting_consumers", "requests that wait for the change feed", NODE, defaults.WAITING_CONSUMERS_MAX,
              _when_full(defaults.WAITING_CONSUMERS_MAX)),
    LimitSpec("forwarded_waits", "forwarded requests that wait for the change feed", NODE,
              defaults.FORWARDED_WAITS_MAX,
              f"{OVERLOADED}; {concurrency.spare(defaults.FORWARDED_WAITS_MAX)} extra slots are for addresses with "
              f"fewer than {concurrency.LIGHT_USER_SLOTS}"),
    LimitSpec("own_waiting_consumers", "requests that wait for the change feed", USER,
              defaults.USER_WAITING_CONSUMERS_MAX, OVERLOADED),
    LimitSpec("all_fix_sessions", f"FIX sessions; one without live orders is kept for {fix_streams.KEPT_DAYS} days, "
              f"or {fix_streams.UNDELIVERED_DAYS} with undelivered reports", EXCHANGE,
              fix_streams.SESSIONS_MAX, "the Logon is refused"),
    LimitSpec("fix_ids", f"FIX ClOrdIDs kept to detect repeats; {fix_streams.SESSION_IDS_KEPT:,} per session",
              EXCHANGE, fix_streams.IDS_KEPT_MAX, "the users with the most lose their oldest"),
    LimitSpec("fix_reports", "FIX reports kept for resending, for all sessions", EXCHANGE, fix_streams.REPORTS_KEPT_MAX,
              "the users with the most lose their oldest; a client that needs one gets a News message"),
    LimitSpec("private_events", "private events kept for resuming WebSockets, for all users", NODE,
              private.EVENTS_KEPT_MAX,
              "the client gets a `reset` with a snapshot. The oldest are evicted, but each user keeps "
              f"{private.EVENTS_KEPT_MAX // private.SPARED_PARTS}, up to half of the total"),
    LimitSpec("shared_memory", "bytes of market data in shared memory", NODE, defaults.SHARED_MEMORY_BYTES,
              "the oldest data is overwritten; a reader that missed it falls back to the WebSocket"),
    LimitSpec("stale_seconds", "seconds without a leader", NODE, "api.stale_seconds_max",
              "requests with a token are rejected, because it may have been revoked"),
    # Per address, for unauthenticated clients
    LimitSpec("address_connections", "open connections", ADDRESS, "api.address_connections_max", "503, then closed"),
    LimitSpec("address_requests_per_second", "requests per second without a valid token", ADDRESS,
              "api.address_requests_per_second", TOO_MANY),
    LimitSpec("address_uploads", "request bodies being received (per user if the token is valid)", ADDRESS,
              defaults.ADDRESS_UPLOADS_MAX, OVERLOADED),
    LimitSpec("address_password_mails", "password reset emails per hour", ADDRESS, attempt_limits.PER_ADDRESS,
              TOO_MANY),
    # Per WebSocket or request
    LimitSpec("subscriptions", "subscribed instruments", SOCKET, subscriptions.SUBSCRIPTIONS_MAX, REFUSED),
    LimitSpec("commands", "commands waiting to be committed", SOCKET, pipeline.IN_FLIGHT_MAX,
              "rejected (`OVERLOADED`)"),
    LimitSpec("oldest_ms", "milliseconds that the oldest request has waited", SOCKET, int(pipeline.STALE_S * 1_000),
              "the server stops reading until that request is answered"),
    LimitSpec("replies", "requests waiting for a reply", SOCKET, pipeline.REPLIES_WAITING_MAX, "closed (1013)"),
    LimitSpec("queries", "queries in one array", SOCKET, pipeline.QUERIES_MAX, REFUSED),
    LimitSpec(
        "outbox_bytes",
        "bytes not yet read by the client",
        SOCKET,
        outbox.OUTBOX_BYTES_MAX,
        f"closed (4408, or 1006 if the client does not read up to the close frame within {SLOW_GRACE_S:.0f} s)",
    ),
    LimitSpec("frame_bytes", "bytes per message", SOCKET, "api.frame_bytes_max", "closed (1009)"),
    LimitSpec("fragments", "fragments per message", SOCKET, FRAGMENTS_MAX, "closed (1009)"),
    LimitSpec("subscribed_at_once", "instruments in one `subscribe`, if their names fit into one message", SOCKET,
              requests.INSTRUMENTS_PER_MESSAGE_MAX, REFUSED),
    LimitSpec("reset_orders", "open orders in a `reset`", SOCKET, session.RESET_ORDERS_MAX,
              "the newest are included; list the rest by cursor"),
    LimitSpec("fix_subscriptions", "FIX: subscribed instruments", SOCKET, fix_market_data.SUBSCRIPTIONS_MAX, REFUSED),
    LimitSpec("fix_repeats", "FIX: subscriptions that repeat another", SOCKET, fix_market_data.REPEATS_MAX, REFUSED),
    LimitSpec("diff_quotes", "DIFF: instruments with subscribed quotes", SOCKET, market.QUOTES_MAX, NOTIFIED),
    LimitSpec("diff_charts", "DIFF: charts", SOCKET, market.CHARTS_MAX, NOTIFIED),
    LimitSpec("diff_chart_instruments", "DIFF: instruments per chart", SOCKET, charts.INSTRUMENTS_MAX, NOTIFIED),
    LimitSpec("diff_chart_width", "DIFF: bars per chart", SOCKET, bars.HELD_MAX, "the chart is cut to this width"),
    LimitSpec("diff_questions", "DIFF: pending contract queries", SOCKET, market.QUESTIONS_MAX, NOTIFIED),
    LimitSpec("diff_question_cells", "DIFF: instruments times fields in the result of a contract query", SOCKET,
              graphql.CELLS_MAX,
              "the query returns an error"),
    LimitSpec("diff_commands", "DIFF: orders and cancels waiting to be committed", SOCKET, orders.IN_FLIGHT_MAX,
              NOTIFIED),
    LimitSpec("diff_notifications", "DIFF: notifications not yet fetched", SOCKET, notices.WAITING_MAX,
              "the oldest is evicted"),
    LimitSpec("diff_trades", "DIFF: trades in one update", SOCKET, past_trades.TRADES_MAX,
              "the newest are included, with a notification"),
    LimitSpec("diff_outbox_bytes", "DIFF: bytes not yet read by the client", SOCKET, endpoints.OUTBOX_BYTES_MAX,
              "closed"),
    LimitSpec("matches", "resting orders that one order trades with or cancels", REQUEST, types.ORDER_MATCHES_MAX,
              "the rest of the order is cancelled (`too_many_matches`)"),
    LimitSpec("own_cancels", "orders that one order cancels by self-trade prevention", REQUEST, types.OWN_CANCELS_MAX,
              "the rest of the order is cancelled (`too_many_matches`)"),
    LimitSpec("batch", "orders or cancels in a batch", REQUEST, trading_schemas.BATCH_MAX, "400"),
    LimitSpec("preview_accounts", "accounts in a list of a preview", REQUEST, preview_schemas.ACCOUNTS_MAX, "400"),
    LimitSpec("order_table_rows", "rows in a table of orders", REQUEST, order_tables.ROWS_MAX, "listed in `problems`"),
    LimitSpec("order_table_bytes", "bytes in a table of orders", REQUEST, order_tables.BYTES_MAX,
              "listed in `problems`"),
    LimitSpec("holiday_table_rows", "rows in a table of holidays", REQUEST, table_reader.ROWS_MAX,
              "listed in `problems`"),
    LimitSpec("key_addresses", "allowed addresses of an API key", REQUEST, credentials.KEY_ADDRESSES_MAX, REFUSED),
    LimitSpec("head_bytes", "bytes of request line and headers", REQUEST, defaults.HEAD_BYTES_MAX, "431"),
    LimitSpec("body_bytes", "bytes of body", REQUEST, "api.body_bytes_max", "413"),
    LimitSpec("head_seconds", "seconds for a new connection's first bytes, or its WebSocket handshake", REQUEST,
              int(defaults.HEAD_TIMEOUT_S), "closed"),
    LimitSpec("keep_alive_seconds", "seconds to send the headers, or to begin the next request", REQUEST,
              int(defaults.KEEP_ALIVE_S), "closed within a few more seconds"),
    LimitSpec("body_seconds", "seconds to send the body", REQUEST, int(defaults.BODY_TIMEOUT_S), "408"),
    LimitSpec("question_seconds", "seconds per history query", REQUEST, "history.seconds", "cancelled",
              setting="[history] query_seconds"),
    LimitSpec("question_rows", "rows in a query result", REQUEST, "history.rows_max", "truncated, and marked as such",
              setting="[history] query_rows_max"),
    LimitSpec("question_bytes", "bytes in a query result", REQUEST, QueryLimits().bytes_max,
              "truncated, and marked as such"),
    LimitSpec("question_memory", "bytes of memory per history query", REQUEST, "history.memory_bytes", "cancelled",
              setting="[history] query_megabytes"),
    LimitSpec("export_rows", "rows in an export, or accounts in a ranking", REQUEST, "history.export_rows_max",
              "an export is truncated and marked as such; a ranking is rejected"),
    LimitSpec("export_bytes", "bytes in an export", REQUEST, "history.export_bytes_max",
              "JSON is truncated and marked as such; other formats are rejected", setting="[history] export_megabytes"),
)  # fmt: skip


def limits_for(services: Services, user: User) -> Iterator[Limit]:
    """Yield every limit with its current value and usage for a user."""
    context = services.context
    machine = context.machine
    values = Values(context.settings, context.history.queries.limits, machine.risk)
    for limit in LIMITS:
        most, whole, taken = limit.number(values), None, None
        if isinstance(limit.most, quotas.Quota) and limit.taken is not None:
            whole, taken = limit.most.whole, limit.taken(machine)
            if machine.rules.fair_shares:
                most = limit.most.of_one(taken, bool(user.roles & quotas.ADMIN))
        used = limit.used(services, user) if limit.used is not None else None
        yield Limit(limit.name, limit.what, limit.whom, most, used, limit.beyond, limit.set_by() or None, whole, taken)
