"""Rules levels: the versions of the exchange's behaviour.

Every node and every replay computes a log entry with the level that was active at that entry. A released level
therefore never changes and is never removed. Each changed rule is an attribute of `Rules`, and the old and new
implementations exist side by side. Code tests the attribute, never the level number. Each level lists its differences
from the previous one.

The active level is part of the state. It starts at `FIRST`, and `RaiseRules` raises it by one (`rules_upgrade`).

To change a rule, add the new implementation beside the old one and select it in the newest level if that is unreleased,
or else in a new level. Migrate existing orders and accounts in `rules_upgrade`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from node.exchange.levels.wording import AS_CODES, AS_ENTERED, AS_ENTERED_WITH_LOTS, AS_STORED, Wording
from node.exchange.trading_day.calendar import Calendar, day_as_opened, day_in_force
from node.exchange.types import (
    EARLIER_INSTRUMENTS_MAX,
    ENCODABLE_MAX,
    INSTRUMENTS_MAX,
    MATCHES_MAX,
    ORDER_MATCHES_MAX,
    OWN_CANCELS_MAX,
    CloseTakes,
    MarginRule,
)


def _closes_history(exchange: str) -> int:
    """Return which lots an order with the offset CLOSE closes. On exchanges that require CLOSETODAY for today's lots,
    it closes only lots from earlier days; on others it closes those first.
    """
    return int(CloseTakes.HISTORY if exchange in ("SHFE", "INE") else CloseTakes.HISTORY_FIRST)


def _closes_today_first_at_cffex(exchange: str) -> int:
    """Return which lots an order with the offset CLOSE closes. The exchange CFFEX closes today's lots first (its
    circular of 2 February 2018); other exchanges start with lots from earlier days.
    """
    return int(CloseTakes.TODAY_FIRST) if exchange == "CFFEX" else _closes_history(exchange)


def _margin_by_product(exchange: str, product: str, margin_rule: int) -> str:
    """Return the margin group of an instrument, with one group per product: long and short margins offset each other
    only within a product.
    """
    return f"{exchange}.{product}"


def _margin_across_cffex(exchange: str, product: str, margin_rule: int) -> str:
    """Return the margin group of an instrument. At CFFEX, all index futures form one group and all treasury futures
    another; elsewhere each product is a group.

    Source: CFFEX's notices of 31 May 2019 and no. 21 of 2023.
    """
    if exchange == "CFFEX" and margin_rule == MarginRule.LARGER_SIDE:
        for products in (("IF", "IH", "IC", "IM"), ("TS", "TF", "T", "TL")):
            if product in products:
                return f"CFFEX.{'+'.join(products)}"
    return _margin_by_product(exchange, product, margin_rule)


def _as_to_open(volume_min: int) -> int:
    """Return the minimum volume of a closing order under the old rule: the same as for an opening order."""
    return volume_min


def _any_volume(volume_min: int) -> int:
    """Return the minimum volume of a closing order under the current rule, which lets any remainder of a position be
    closed.
    """
    return 1


def _rounds_inwards(exchange: str) -> tuple[bool, bool]:
    return False, False


def _rounds_by_exchange(exchange: str) -> tuple[bool, bool]:
    """Return whether an exchange rounds its (lower, upper) price limits away from the previous settlement price. SHFE
    and INE round both down, CZCE both outwards, and the others inwards.
    """
    return exchange in ("SHFE", "INE", "CZCE"), exchange == "CZCE"


class Rules(NamedTuple):
    """One version of the exchange's behaviour, called a rules level. `release` is the first qaexchange version that
    supports it, and `corrects` describes its changes for operators.
    """

    level: int
    release: str
    corrects: tuple[str, ...]
    close_takes: Callable[[str], int]  # exchange -> types.CloseTakes: which lots a plain CLOSE takes
    least_to_close: Callable[[int], int]  # the instrument's minimum volume -> that of a closing order
    words: Wording  # how rejections format money, prices and ids
    # (calendars, now, current trading day, last settled day, has trades) -> the day that should be open
    open_day: Callable[[Iterable[Calendar], int, int, int, bool], int] = day_as_opened
    # Opening auction trades go into the session's first K-line, and a K-line split by settlement restarts with the new
    # day.
    bars_follow_sessions: bool = False
    margin_group: Callable[[str, str, int], str] = _margin_by_product  # (exchange, product, rule) -> margin group
    closes_any: bool = False  # conditional orders may use the offset CLOSEANY
    names_credits: bool = False  # HistoryClosed reports the settled profit of closed lots
    changes_conditionals: bool = False  # ModifyConditional
    fair_shares: bool = False  # per-user quotas and eviction (`quotas`)
    debts_bind: bool = False  # an account's debt restricts its owner; the insurance fund exists
    has_bands: bool = False  # SetPriceBand
    keeps_logins: bool = False  # login sessions, API keys and failures per address (`logins`)
    unique_contacts: bool = True  # a phone number or email address belongs to the first user who sets it
    extends_members: bool = False  # membership entries have each node's token key
    ids_by_asker: bool = False  # administrators use their own request ids when acting for other users
    has_factors: bool = False  # two-factor authentication (`two_factor`)
    tells_new_places: bool = False  # NewPlaceSeen
    marks_given_passwords: bool = False  # passwords set by another user are flagged
    money_pays_debts: bool = False  # only money repays a settled debt (own profits first), never a price move
    debtors_lose_orders: bool = False  # debtors' opening orders are cancelled (`debtor_orders`)
    matches_max: int = ENCODABLE_MAX  # auction trades or session expiries per command
    order_matches_max: int = ENCODABLE_MAX  # resting orders that one order may trade with or cancel
    own_cancels_max: int = ENCODABLE_MAX  # resting orders that one order may cancel by self-trade prevention
    bounds_books: bool = False  # `quotas.BOOK_SIDE` applies
    bounds_work: bool = False  # limits the work per user and entry (`work_budget`), and per withdrawal
    shares_ids: bool = False  # exchange-wide limit on request ids (`idempotency_eviction`)
    checks_askers: bool = False  # a command delayed by password hashing is rejected if its login is no longer valid
    idempotent_cancels: bool = False  # conditional orders take request ids; a repeated CancelAll knows its count
    imports_history: bool = False  # administrators can import past bars and ticks (`history_import`)
    has_corrections: bool = False  # administrators can correct mistakes, and a freeze cancels orders (`corrections`)
    rolls_at_settlement: bool = False  # settlement chooses each product's main contract (`main_contracts`)
    derives_prices: bool = False  # instruments without a trade get a settlement price (`settlement_prices`)
    has_brackets: bool = False  # PlaceBracketOrder and AttachBracket (`brackets`)
    closes_all: bool = False  # conditional orders may use `conditionals.CLOSEALL`
    trailing_ticks: bool = False  # every book change appears in a snapshot within half a second (`node.views.quotes`)
    expires_overdue: bool = False  # a settlement also expires instruments whose last day it skips
    expiry_closes: bool = False  # an expired position ends with a closing trade (ExpiryClosed)
    stops_follow_lots: bool = False  # settlement turns a pending CLOSETODAY into a close of earlier days' lots
    # exchange -> whether its (lower, upper) price limits round away from the previous settlement price
    limits_round_out: Callable[[str], tuple[bool, bool]] = _rounds_inwards
    closes_first: bool = False  # closing orders have priority at the price limits (`limit_priority`)
    evicts_by_age: bool = False  # settlement evicts old finished orders and statements, which the history has
    sequences_keys: bool = False  # idempotency keys of the form in `sequenced_keys` are evicted early
    has_market: bool = False  # recorded and simulated markets (`snapshot_orders`, `playback`)
    has_fix: bool = False  # OpenFixSession and AdvanceFixSession
    has_contests: bool = False  # classes and contests (`contests`)
    has_median: bool = False  # ListMedianInstrument and ModifyMedianInstrument
    stores_row_blocks: bool = False  # the history stores orders, fills and trades in blocks (`storage.row_blocks`)
    # A liquidation step that achieves nothing waits for the retry time, and its buys and sells never meet.
    paces_liquidations: bool = False
    stops_persist: bool = False  # a stop, bracket or close-all ends only when its lots are closed (`protection`)
    market_keeps_place: bool = False  # closing orders have no priority where a market is played
    returns_fractions: bool = False  # lots taken from a played market return at the same rate on small levels
    closes_are_plain: bool = False  # outside SHFE and INE, CLOSETODAY and CLOSEYESTERDAY act as CLOSE
    has_schedules: bool = False  # SetSchedule
    has_close_options: bool = False  # PlaceClosingConditional
    tracks_evictions: bool = False  # a new account records whether any of its orders was evicted for its age
    # Trades of an auction that an administrator or a settlement ends, in that command; the rest follow at once.
    auction_matches_max: int = ENCODABLE_MAX
    relists_same_day: bool = False  # a delisting records its day, and relisting on that day keeps the day's statistics
    clamps_settlement: bool = False  # every settlement price is kept within the day's price limits
    removes_imports: bool = False  # RemoveImport
    # A settlement correction ignores the market's trades with itself, and also corrects derived prices.
    corrects_derived: bool = False
    has_detailed_busts: bool = False  # BustDetailedTrade
    # Entrants trade only with a played market, and results are provisional and follow corrections (`contest_results`).
    fair_contests: bool = False
    tracks_lots: bool = False  # a position lists its fills, and the oldest close first (`open_lots`)
    nets_orders: bool = False  # an opening order reserves only the margin that it would add to the larger side
    extends_fix: bool = False  # the commands with tags 180 to 184, and their part of `api.socket_backend.fix.streams`
    stops_spare_new_lots: bool = False  # a stop closes only lots that were held when it triggered (`stop_lots`)
    clamps_band: bool = False  # the centre of a price band is kept within the day's price limits
    indicates_after_expiry: bool = False  # GTD orders that a new holiday ends update the indicative auction price
    private_markets: bool = False  # each entrant trades with their own copy of a played market (`private_orders`)
    schedules_at_once: bool = False  # an instrument without holders gets the steps that its new schedule has reached
    replaces_listings: bool = False  # an administrator's listing replaces an automatic one that nobody has traded
    instruments_max: int = EARLIER_INSTRUMENTS_MAX  # including those that have ended
    reopens_at_market: bool = False  # a played market reopens at its first prices (`pauses`); SetLive, AddMissedTrades
    settles_generated_at_mark: bool = False  # a generated day without sessions settles at the market's current price
    feed_replaces_listings: bool = False  # a live feed may list any unused instrument afresh, at its own price
    leaves_dying_months: bool = False  # a main contract that leads in neither figure is replaced; RollMainContracts
    has_products: bool = False  # ModifyProduct and SetProductStatus
    checks_changed_instruments: bool = False  # contests check only the instruments that a command changed
    auctions_at_source: bool = False  # a played market's call auction keeps to the source's prices (`auction`)
    follows_source_limits: bool = False  # orders move to a price limit that a source narrows (`source_limits`)
    spares_hedges: bool = False  # a liquidation keeps the lots that hedge others which cannot trade now
    bounds_prices: bool = False  # a played contract trades only near its source's latest prices (`price_bound`)
    queues_behind_locks: bool = False  # a market that opens locked puts its lots ahead of the waiting orders
    remembers_feeds: bool = False  # the state records that its latest prices came from a live feed
    passes_locks: bool = False  # a liquidation closes other positions while one is locked at a price limit
    queues_stops: bool = False  # a protective order at market queues behind orders beyond the price bound
    keeps_bound_edges: bool = False  # the price bound does not shrink on a side without quotes
    fills_passed_orders: bool = False  # a resting order fills whole when a played market passes it by ten ticks
    keeps_queue_places: bool = False  # orders keep their places through a live market's break (`queue_places`)
    accepts_paid_calls: bool = False  # only an account at the liquidation level gets a liquidation's first order
    corrects_after_busts: bool = False  # busted trades do not make a settlement price final
    marks_key_logins: bool = False  # a session names its API key, and such sessions leave a full list first
    ends_idle_logins: bool = False  # EndIdleLogins
    removes_prices: bool = False  # RemoveSettlementPrice
    ignores_delisted_volume: bool = False  # trades of earlier days in a delisted month do not keep a holiday open
    opening_needs_role: bool = False  # a user without a trading role can only close positions
    shares_halts: bool = False  # a contract stays suspended while any paused contest halts it
    replaces_overdue_rolls: bool = False  # RollMainContracts may replace the choice of an overdue settlement
    forgets_entrants: bool = False  # audit rows omit entrants' names, and deleting a user removes them from contests
    renews_identity: bool = False  # RenewIdentity
    reassesses_liquidations: bool = False  # after a settlement, a liquidation counts as having placed no order
    corrects_to_traded_prices: bool = False  # a settlement correction may reach any price that traded that day
    corrects_results: bool = False  # the total profit in a settlement's result follows a correction
    tracks_every_eviction: bool = False  # an account also records that a limit has evicted one of its orders
    caps_key_roles: bool = False  # an API key never exceeds the roles that its user had when it was created
    manages_customers: bool = False  # the scope `manage`, users without a password, `customers` and `key_checks`
    inherits_restrictions: bool = False  # a new account does not escape a freeze or a limit (`restrictions`)
    forgets_account_names: bool = False  # audit rows omit accounts' names, and deleting a user erases them
    records_registry: bool = False  # the history has the tables `accounts` and `users`
    enforces_quota: bool = False  # an account shows as its withdrawal quota exactly what a withdrawal may take
    books_payments_once: bool = False  # administrators cannot repeat each other's payments (`duplicate_payments`)
    halts_delay_steps: bool = False  # a day on which a contract was halted and never traded raises no margin
    lists_only_holders: bool = False  # a settlement lists an account for liquidation only if it holds lots
    has_market_switch: bool = False  # one command halts, resumes, opens or closes the whole market
    changes_in_steps: bool = False  # a requested change of terms or prices spans commands (`term_changes`)
    keeps_live_keys: bool = False  # the idempotency key of a live order is never evicted
    rejects_reused_headers: bool = False  # the API derives a key from the Idempotency-Key header alone
    slows_unmatched: bool = False  # many liquidations without a counterparty retry less often (`unmatched`)
    samples_new_prices: bool = False  # contests check an instrument's holders only if its price has changed
    keeps_settled_margins: bool = False  # a corrected statement's margin uses the rates of its settlement
    closes_await_feed: bool = False  # an entrant's closing order waits through a live market's pause
    reports_removed_quotes: bool = False  # an auction has an event for the market's orders that it removes
    suspends_issued_keys: bool = False  # an issued key depends on its issuer (`issued_keys`)
    resets_end_keys: bool = False  # SetPassword revokes the user's keys, and users record who granted them Admin
    checks_previews: bool = False  # a command can carry the consequences that its preview showed
    cursors_have_rights: bool = False  # a cursor of the change feed records which tables its reader saw in full
    audits_outcomes: bool = False  # an audit row has a covered debt's amount, and marks a repeated settlement
    cancels_products: bool = False  # CancelAll can name a product, and then covers all of its months
    reserves_margin_steps: bool = False  # the withdrawal quota counts the coming settlement's rates (`next_margin`)
    ends_generated_quotes: bool = False  # the generator sends PlayGeneratedSnapshot, which is rejected after its stop
    lists_closed_months: bool = False  # a month that is listed after a Close of the market starts closed
    keeps_keys_by_customer: bool = False  # administrators' keys are kept in `administrator_keys`
    resumes_named_halt: bool = False  # ResumeMarket can name the halt that it ends
    restores_account_freezes: bool = False  # `restored_freezes` also lists accounts
    has_account_rules: bool = False  # a loss limit, total lots and allowed products; the history has `notices`
    records_conditionals: bool = False  # ConditionalRecorded, and so the history's table `conditionals`
    names_withheld_profit: bool = False  # a rejected withdrawal says how much profit unpaid debts withhold


ONE: Final = Rules(1, "0.1.0", (), close_takes=_closes_history, least_to_close=_as_to_open, words=AS_STORED)
TWO: Final = ONE._replace(
    level=2,
    release="0.2.0",
    corrects=(
        "a plain CLOSE at CFFEX closes today's lots first, at their fee (previously: history first)",
        "a closing order may be below the instrument's minimum volume (previously: rejected)",
        "rejections show money in yuan, and prices and ids as the API takes them (previously: internal numbers)",
    ),
    close_takes=_closes_today_first_at_cffex,
    least_to_close=_any_volume,
    words=AS_ENTERED,
)
THREE: Final = TWO._replace(
    level=3,
    release="0.3.0",
    corrects=(
        "a calendar change moves the current trading day if holidays require it (previously: the market stayed "
        "closed until the holiday was settled)",
        "opening auction trades belong to the session's first K-line (previously: separate K-lines)",
        "at CFFEX, larger-side margin applies across all index futures and across all treasury futures (previously: "
        "per product)",
        "a conditional order with the offset CLOSEANY closes whichever lots are held when it triggers",
        "a rejected close names the offset that would close the available lots",
        "a K-line split by settlement gets its own start time (previously: both parts had the same one)",
        "a trade's profit is measured from the opening price (previously: from the last settlement)",
    ),
    words=AS_ENTERED_WITH_LOTS,
    open_day=day_in_force,
    bars_follow_sessions=True,
    margin_group=_margin_across_cffex,
    closes_any=True,
    names_credits=True,
)
FOUR: Final = THREE._replace(
    level=4,
    release="0.4.0",
    corrects=(
        "stored book snapshots include the day's trading statistics, which TqSdk shows as ticks",
        "a pending conditional order can be modified (previously: cancel and place again)",
        "the log records removed nodes by name and disk (previously: they could claim membership again)",
        "accounts, live orders and conditional orders have per-user quotas (previously: a few users could take all)",
        "a closed account stops counting against limits after a day (previously: it counted forever)",
        "an account without money or positions cannot place a conditional order",
        "finished orders are kept for at least a few seconds, then evicted from the user with the most (previously: "
        "a full exchange dropped a new user's at once)",
        "request ids older than a minute never block new ones (previously: a full store stayed full)",
        "a debt blocks opening and withdrawing in all of the user's accounts, whose free funds repay it; an "
        "insurance fund covers the rest (previously: only the one account was restricted)",
        "an instrument can have a price band around its last price, which limits how far an order can trade",
        "failed logins delay further attempts from the same address (previously: from every address)",
        "changing a password or creating a user needs the requester to be still authorised when it takes effect",
        "users may share a phone number or email address, since neither is verified (previously: first user only)",
        "administrators and account owners have separate request ids (previously: one could use up the other's)",
    ),
    changes_conditionals=True,
    fair_shares=True,
    debts_bind=True,
    has_bands=True,
    keeps_logins=True,
    unique_contacts=False,
    ids_by_asker=True,
)
FIVE: Final = FOUR._replace(
    level=5,
    release="0.5.0",
    corrects=(
        "cluster members can be addressed by host name (previously: by IP address only)",
        "each node signs tokens with its own key, which is revoked on its removal (previously: one shared key)",
        "logins can require two-factor authentication",
        "a login from a new address is flagged in the user's session list",
        "a password set by another user is flagged, so the web pages ask for a new one",
    ),
    extends_members=True,
    has_factors=True,
    tells_new_places=True,
    marks_given_passwords=True,
)
SIX: Final = FIVE._replace(
    level=6,
    release="0.9.0",
    corrects=(
        "only money repays a settled debt (previously: a brief price move could release unpaid profits)",
        "the insurance fund keeps the money that it has pledged (previously: it could be withdrawn or spent)",
        "a debtor's own withheld profits repay the debt before the insurance fund does",
        "a debtor's resting opening orders are cancelled (previously: they could still trade)",
        "an order matches at most 1,000 resting orders, then is cancelled (previously: it could stall every node)",
        "each user has a work budget per log entry, and requests beyond it must be retried",
        "request ids have an exchange-wide limit and are evicted from the user with the most",
        "a large auction or session expiry is spread over several commands (previously: it stalled every node)",
        "an email change needs a login that is still valid (previously: it could apply after a password change)",
        "pending requests of a revoked session cannot change the password, second factor or email address",
        "changing a user's roles, status or login delays needs an administrator who is still active",
        "a password reset by email revokes all API keys, and a password change can do so too",
        "a password reset code becomes invalid when the email address changes",
    ),
    money_pays_debts=True,
    debtors_lose_orders=True,
    matches_max=MATCHES_MAX,
    order_matches_max=MATCHES_MAX,
    own_cancels_max=MATCHES_MAX,
    bounds_work=True,
    shares_ids=True,
    checks_askers=True,
)
SEVEN: Final = SIX._replace(
    level=7,
    release="0.10.0",
    corrects=(
        "rejections are stored as a code with values, and shown in English and Chinese (they were English text)",
        "an order of any allowed size fills completely (it stopped after 1,000 resting orders)",
        "one side of a book holds at most 10,000 orders if its instrument allows orders of more than 10,000 lots",
        "conditional orders are cancelled and modified at most once per request id (a retry was executed again)",
        "a main contract changes only at settlement, and only to a later month (it followed the open interest)",
        "a contract without a trade gets its settlement price by its exchange's rule (it blocked the settlement)",
        "an administrator can bust a trade of the open trading day and correct the last settlement's prices",
        "a conditional order can close all lots held when it triggers (DIFF's CLOSE_ALL counted them when placed)",
        "a stop loss and a take profit can protect a position or an order as a one-cancels-other pair",
        "a book's last changes are stored as a tick within half a second (they waited for the next order)",
        "a contract expires in the settlement that skips its last day (it stayed listed and could not be closed)",
        "an expired position appears as a close in trades and statements (it vanished without a trade)",
        "a close-today conditional order still closes its lots after settlement (it failed when it triggered)",
        "SHFE and INE round both price limits down, and CZCE rounds them outwards (all were rounded inwards)",
        "at a price limit, closing orders trade before opening ones (only time counted)",
        "memory holds 20 statements and 30 days of finished orders per account; older ones come from the history",
        "sequenced idempotency keys are evicted early (keeping all for a minute allowed 35,000 orders a second)",
        "a recorded or generated market can be played as orders in the books",
        "administrators can import bars and ticks from before an instrument's first trade",
        "FIX sessions keep their sequence numbers in the log",
        "an instrument can trade at the median of the bid, the ask and the last price",
        "administrators can run classes and contests, with fixed capital and a leaderboard",
        "administrators can cancel orders, adjust cash, relist an instrument and call off a liquidation",
        "freezing an account or a user cancels the resting orders that the freeze forbids (they could still trade)",
    ),
    words=AS_CODES,
    sequences_keys=True,
    has_market=True,
    has_fix=True,
    has_contests=True,
    has_median=True,
    stores_row_blocks=True,
    evicts_by_age=True,
    limits_round_out=_rounds_by_exchange,
    closes_first=True,
    stops_follow_lots=True,
    expires_overdue=True,
    expiry_closes=True,
    closes_all=True,
    has_brackets=True,
    trailing_ticks=True,
    derives_prices=True,
    rolls_at_settlement=True,
    order_matches_max=ENCODABLE_MAX,
    own_cancels_max=OWN_CANCELS_MAX,
    bounds_books=True,
    idempotent_cancels=True,
    has_corrections=True,
    imports_history=True,
)
EIGHT: Final = SEVEN._replace(
    level=8,
    release="0.11.0",
    corrects=(
        "a liquidation step that closes nothing waits for the retry time (it could repeat at once, without end)",
        "a liquidation of both sides of an instrument closes one side at a time (its orders cancelled each other)",
        "a book side has no limit of its own (it held 5,000 to 10,000 orders); one order matches at most 20,000",
        "every auction of more than 20,000 trades is spread over several commands (only those of a calendar were)",
        "margins, price limits and position limits can follow a schedule towards delivery and after locked days",
        "a conditional order can cancel the closing orders that reserve its lots, and close today's lots first",
        "an account records whether orders were evicted for their age, so that its lists need not search the history",
        "a stop, bracket or close-all splits, queues or waits until its lots are closed (it ended as FAILED)",
        "a liquidation waits at the last price in a gap of a played market (each retry made its price worse)",
        "a liquidation keeps the account's stops (it cancelled them, even if it closed only a part of the position)",
        "an entry order cannot be moved past its own stop loss or take profit (it was stopped out at once)",
        "at a price limit, a closing order queues behind a played market's orders (it went ahead of all of them)",
        "lots taken from a small level of a played market return as slowly as others (one came with every snapshot)",
        "outside SHFE and INE, CLOSETODAY and CLOSEYESTERDAY act as CLOSE (they chose the lots, and so the fee)",
        "relisting on the day of the delisting keeps the day's volume and prices (it could reset them)",
        "a settlement price outside narrowed price limits moves to the nearer limit (it blocked the settlement)",
        "a settlement correction also corrects derived prices, and only a user's trade prevents it (any trade did)",
        "on a played market, entrants trade only with that market and are valued at its price (users could move both)",
        "a contest's result is provisional until it is made final, and its drawdowns follow corrections",
        "pausing a contest cancels the entrants' opening orders that could still trade",
        "starting a recording removes the generator's orders from its instruments (they could still be traded)",
        "a FIX ClOrdID is unique per session and trading day (it was per account, for as long as its key was kept)",
        "a FIX session keeps undelivered reports through a reset or a holiday (it discarded them)",
        "a FIX replace down to the filled quantity ends the order (it was rejected)",
        "imported history can be removed and imported again (an import could not be undone)",
        "a busted trade leaves the intraday K-lines and the bracket of its order (both kept its lots)",
        "lots close first in, first out, each at its own opening price (they closed at their average cost)",
        "an opening order reserves only what it would add to the larger side's margin (it reserved its full margin)",
    ),
    relists_same_day=True,
    tracks_lots=True,
    nets_orders=True,
    clamps_settlement=True,
    corrects_derived=True,
    has_detailed_busts=True,
    fair_contests=True,
    extends_fix=True,
    paces_liquidations=True,
    bounds_books=False,
    order_matches_max=ORDER_MATCHES_MAX,
    stops_persist=True,
    market_keeps_place=True,
    returns_fractions=True,
    auction_matches_max=ORDER_MATCHES_MAX,
    has_schedules=True,
    has_close_options=True,
    closes_are_plain=True,
    tracks_evictions=True,
    removes_imports=True,
)
NINE: Final = EIGHT._replace(
    level=9,
    release="0.12.0",
    corrects=(
        "a stop closes only lots that were held when it triggered (while it waited, it could sell newer lots)",
        "a stop whose lots are reserved waits for its trigger again when the price recovers (it sold at any price)",
        "moving a triggered stop's trigger arms it afresh (a close-all kept the number of lots of its first try)",
        "a stop's volume stays as ordered, and volume_left has the rest (its volume shrank with each fill)",
        "a price band stays within narrowed price limits (it could reject every sell, or every buy)",
        "the indicative auction price is updated when a new holiday ends GTD orders (it kept their lots)",
        "in a new contest round, each entrant trades with their own copy of a played market (they shared its book)",
        "a contract is listed with the margin that its schedule has reached (it rose two settlements later)",
        "an exchange holds 100,000 instruments (10,000), and a new listing replaces an untraded automatic one",
    ),
    stops_spare_new_lots=True,
    clamps_band=True,
    indicates_after_expiry=True,
    private_markets=True,
    schedules_at_once=True,
    replaces_listings=True,
    instruments_max=INSTRUMENTS_MAX,
)
TEN: Final = NINE._replace(
    level=10,
    release="0.13.0",
    corrects=(
        "after a pause, a played market fills waiting orders at its first prices (they could fill at an old price)",
        "liquidations and stops wait for a paused market's quotes (they traded at the settlement price)",
        "a generated contract without sessions settles and expires at its current price (it took the day's average)",
        "a live day includes the feed's earlier trades, and any unused contract takes the feed's reference price",
        "a main contract that leads in neither volume nor open interest is replaced, also after a generator's break",
        "administrators can change or suspend all months of a product, including later ones (only one month at a time)",
        "with a contest, a listing or a first quote checks only its own instrument (it checked all, and stalled nodes)",
    ),
    reopens_at_market=True,
    settles_generated_at_mark=True,
    feed_replaces_listings=True,
    leaves_dying_months=True,
    has_products=True,
    checks_changed_instruments=True,
)
ELEVEN: Final = TEN._replace(
    level=11,
    release="0.14.0",
    corrects=(
        "a played market's auction matches at its source's price (a large order could set the price to its own limit)",
        "an order moves to a price limit that a live feed or a recording narrows (it was cancelled)",
        "a liquidation keeps one side of a hedge while the other cannot trade (it closed all of that side)",
    ),
    auctions_at_source=True,
    follows_source_limits=True,
    spares_hedges=True,
)
TWELVE: Final = ELEVEN._replace(
    level=12,
    release="0.15.0",
    corrects=(
        "a played contract trades within ten ticks of its source's prices (an order could fill at the day's limit)",
        "a live auction without a trade matches with the feed's quotes (it matched users' orders alone)",
        "a market that opens locked at a price limit queues ahead of the waiting orders (they went first)",
        "a liquidation closes other positions while one is locked at a price limit (it waited for that one)",
    ),
    bounds_prices=True,
    queues_behind_locks=True,
    passes_locks=True,
    remembers_feeds=True,
)
THIRTEEN: Final = TWELVE._replace(
    level=13,
    release="0.16.0",
    corrects=(
        "a stop at market queues behind the orders that wait beyond the price bound (later orders overtook it)",
        "the price bound keeps its edge on a side without quotes (it shrank, and repriced resting orders)",
        "an order that a played market passes by ten ticks fills whole at its price (the rest got better prices)",
        "an order keeps its place in the queue through a live market's break (it became the first or the last)",
        "a user whose roles no longer allow trading opens nothing (resting and conditional orders went on opening)",
        "an entrant can be deleted after a contest, and the name leaves its results (the name stayed)",
        "a contract stays halted while any paused contest halts it (resuming one class restarted another's market)",
        "the generator may replace the main contract that an overdue settlement chose (a quiet far month stayed)",
        "a liquidation that has placed no order ends below the liquidation level (a paid margin call was liquidated)",
        "settlement lists an account for liquidation at the configured level (it did so from 100% at the latest)",
        "a settlement price can be corrected once the trades since then are busted (any trade made it final)",
        "logins with an API key leave a full session list first (they displaced those with a password)",
        "a login that has ended by idleness stays ended (it worked again after a failover)",
        "an account is pushed whenever it changes (a new margin rate, fee or block on withdrawals sent nothing)",
        "a settlement price that was set by hand can be removed (it could only be replaced)",
        "an untraded day that becomes a holiday moves on (the old volume of a delisted month prevented that)",
        "an exchange that was rolled back gets a new identity (a restore returned the abandoned history)",
    ),
    accepts_paid_calls=True,
    queues_stops=True,
    keeps_bound_edges=True,
    fills_passed_orders=True,
    keeps_queue_places=True,
    corrects_after_busts=True,
    removes_prices=True,
    ends_idle_logins=True,
    marks_key_logins=True,
    ignores_delisted_volume=True,
    opening_needs_role=True,
    shares_halts=True,
    replaces_overdue_rolls=True,
    forgets_entrants=True,
    renews_identity=True,
)
FOURTEEN: Final = THIRTEEN._replace(
    level=14,
    release="0.17.0",
    corrects=(
        "a margin call that is paid after a locked day keeps the position (the earlier day's liquidation went on)",
        "a settlement price can be corrected to any price of that day's trades (narrowed limits prevented that)",
        "a settlement's total profit follows a corrected price (it kept the wrong one)",
    ),
    reassesses_liquidations=True,
    corrects_to_traded_prices=True,
    corrects_results=True,
)
FIFTEEN: Final = FOURTEEN._replace(
    level=15,
    release="0.20.0",
    corrects=(
        "an API key gains no rights when its user is promoted (it followed the user's roles)",
        "a waiting transfer or account opening fails if its API key has lost the right (it was executed)",
        "a new account does not escape the freezes and limits of its owner's other accounts (it had none)",
        "deleting a user erases the names of their accounts, and the audit trail omits such names (both kept them)",
        "the history has rows for accounts and users, and the request ids of cash movements (it had none)",
        "a withdrawal may take only the quota that the account shows (a larger one could start a liquidation)",
        "a payment that another administrator has booked with the same request_id is rejected (it was booked twice)",
        "of two simultaneous equal payments from the web pages, only one is booked (both could be)",
        "a margin step waits while its contract is halted for whole days (holders were liquidated on resuming)",
        "a debtor without positions is not counted as a liquidation (every settlement counted it again)",
        "one command halts, resumes, opens or closes the whole market (each product or contract needed its own)",
        "a change of fees, margins or settlement prices works in steps (a large one could cause an election)",
        "the key of a live order is never evicted (a late retry in a busy account placed a second order)",
        "an Idempotency-Key header that is reused with another request is rejected (that request was executed)",
        "many liquidations without a counterparty retry less often, and wake when one appears (each did every second)",
        "a contest samples a contract's holders when its price changes (it did so after every trade)",
        "a corrected statement's margin uses the rates of its settlement (it used the current ones)",
        "an entrant's close waits through a live market's break (it filled at the last price, even at a locked limit)",
        "the audit trail has a covered debt's amount, and marks a repeated settlement (it had only the requests)",
        "the feeds drop the quotes that a contest's auction removes without a trade (they kept showing them)",
    ),
    tracks_every_eviction=True,
    caps_key_roles=True,
    manages_customers=True,
    inherits_restrictions=True,
    forgets_account_names=True,
    records_registry=True,
    enforces_quota=True,
    books_payments_once=True,
    halts_delay_steps=True,
    lists_only_holders=True,
    has_market_switch=True,
    changes_in_steps=True,
    keeps_live_keys=True,
    rejects_reused_headers=True,
    slows_unmatched=True,
    samples_new_prices=True,
    keeps_settled_margins=True,
    closes_await_feed=True,
    audits_outcomes=True,
    reports_removed_quotes=True,
)
SIXTEEN: Final = FIFTEEN._replace(
    level=16,
    release="0.21.0",
    corrects=(
        "cancel-all with a product code covers all of its months (it left the orders outside the main contract)",
        "the withdrawal quota leaves room for the margin that the coming settlement raises (it could liquidate)",
        "a generated snapshot that follows the generator's stop is rejected (its quotes could stay in the book)",
        "a month that is listed while the market is closed starts closed (it traded at once)",
        "administrators' keys are kept for each customer (16,384 later requests made a repeated payment a new one)",
        "a reference that a colleague has used pays nothing and opens no account (only an equal payment was rejected)",
        "a resume can name the halt that it ends (a late retry could end a newer halt)",
        "an account whose freeze a restore has kept loses the orders that the freeze forbids (they could still trade)",
        "the keys that an administrator issued are suspended when that administrator's access ends (they kept working)",
        "`reset-admin-password` revokes the administrator's API keys at once (they stayed valid)",
        "a reader of the change feed who may no longer see all accounts gets an error (their rows were skipped)",
        "an account can have a daily loss limit, a limit of total lots and a list of allowed products",
        "the history records conditional orders, margin calls, liquidations and changes of limits",
        "a confirmed correction, change or settlement is rejected if it would do more than its preview showed",
        "a rejected withdrawal names the profit that unpaid debts withhold (it gave no reason)",
    ),
    cancels_products=True,
    reserves_margin_steps=True,
    ends_generated_quotes=True,
    lists_closed_months=True,
    keeps_keys_by_customer=True,
    resumes_named_halt=True,
    restores_account_freezes=True,
    has_account_rules=True,
    records_conditionals=True,
    names_withheld_profit=True,
    suspends_issued_keys=True,
    resets_end_keys=True,
    cursors_have_rights=True,
    checks_previews=True,
)

LEVELS: Final = (
    ONE, TWO, THREE, FOUR, FIVE, SIX, SEVEN, EIGHT, NINE, TEN, ELEVEN, TWELVE, THIRTEEN, FOURTEEN, FIFTEEN, SIXTEEN,
)  # fmt: skip
FIRST: Final = LEVELS[0]
NEWEST: Final = LEVELS[-1]


class LaterRelease(Exception):
    """Raised for a log entry that only a newer release of qaexchange can apply. The node must stop without applying
    it.
    """


def needs(what: str, level: int, release: str) -> str:
    """Return the error message for a log entry or snapshot that only a newer release of qaexchange can read."""
    return (
        f"{what} asks for level {level} of the exchange's rules, which qaexchange {release or 'of a later release'} "
        f"knows; this release knows up to {NEWEST.level}. Start the later release: nothing is lost"
    )
