"""Snapshot layouts: one table per class of the state, which classifies each attribute.

* stored: plain values (integers of any size, text, bytes, None, lists of these), written in this order;
* linked: references to other objects and containers, which `snapshot_sections` writes as keys;
* derived: rebuilt from the rest on restore.

Add every new attribute of the state here. tests/node/exchange/snapshots/test_snapshot.py fails on a class or attribute
that is missing.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Any, Final

from node.exchange.admin.announcements import Announcement
from node.exchange.admin.contests import Contest, Contests, Entrant
from node.exchange.admin.equity_curve import EquityCurve
from node.exchange.commands import SetSchedule
from node.exchange.contracts.instruments import Instrument, Venue
from node.exchange.contracts.product_changes import ProductChanges
from node.exchange.contracts.schedule import Bounds, Schedule, Values
from node.exchange.contracts.term_change_state import RunningChange
from node.exchange.events import DaySettled
from node.exchange.execution.book import Book, Level, Side
from node.exchange.execution.matching import Matcher
from node.exchange.execution.orders import Order
from node.exchange.execution.owner_index import OwnerIndex, UserOrders
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.account_rules import AccountRules
from node.exchange.funds.closed_accounts import ClosedAccounts
from node.exchange.funds.ledger import Account, AccountSums, InsuranceFund, LedgerChanges
from node.exchange.funds.liquidation import Liquidation, Liquidations, Working
from node.exchange.funds.margin import Charge
from node.exchange.funds.open_lots import Lot
from node.exchange.funds.positions import Position, PositionSide, ProductMargin
from node.exchange.funds.risk_monitor import Alert, Announced, Monitor
from node.exchange.identity.cancel_on_disconnect import ArmedSession, ArmedSessions
from node.exchange.identity.credentials import ApiKey, Login, LoginSource, SecondFactor
from node.exchange.identity.users import User
from node.exchange.limits.administrator_keys import AdministratorKeys
from node.exchange.limits.idempotency import IdempotencyKeys, Request
from node.exchange.limits.idempotency_eviction import KeyUsage
from node.exchange.limits.packed_results import PackedResults
from node.exchange.limits.quotas import UsageRanking
from node.exchange.limits.sequenced_keys import KeySequence
from node.exchange.limits.work_budget import WorkBudget
from node.exchange.markets.generator_state import Generator
from node.exchange.markets.imported_days import ImportedContract, ImportedDays
from node.exchange.markets.market_account import MarketAccount, MarketSide, Played, PrivateBook
from node.exchange.markets.playback_state import Playback
from node.exchange.state import State
from node.exchange.stops.conditionals import Conditional, Queue, Triggers, Watch
from node.exchange.trading_day.agenda import Agenda
from node.exchange.trading_day.calendar import Calendar
from node.exchange.trading_day.mark_to_market import Marked
from node.exchange.trading_day.settlement import Running, Settlements
from node.exchange.trading_day.switch_state import MarketSwitch


class Layout[T]:
    """Describes how snapshots store the objects of one class. `stored`, `linked` and `derived` are space-separated
    names of the attributes that are written as values, written as references, or rebuilt on restore.
    """

    def __init__(self, kind: type[T], *, stored: str = "", linked: str = "", derived: str = "") -> None:
        self.kind = kind
        self.stored = tuple(stored.split())
        self.linked = tuple(linked.split())
        self.derived = tuple(derived.split())
        self._get: Any = attrgetter(*self.stored) if self.stored else None

    def values(self, item: T) -> tuple[object, ...]:
        """Return the attribute values that a snapshot stores for an object, in the order that `fill` expects."""
        found = self._get(item)
        return found if len(self.stored) > 1 else (found,)

    def fill(self, item: T, values: Sequence[object]) -> T:
        """Set an object's attributes from the values stored in a snapshot, and return the object. Raises ValueError for
        the wrong number of values.
        """
        for name, value in zip(self.stored, values, strict=True):
            setattr(item, name, value)
        return item

    def make(self, values: Sequence[object], *arguments: object) -> T:
        """Construct an object from `arguments`, and set its attributes from the values stored in a snapshot. The caller
        must restore its references to other objects.

        The constructor cannot be bypassed with `__new__`, because classes compiled by mypyc need it.
        """
        return self.fill(self.kind(*arguments), values)


STATE: Final = Layout(
    State,
    stored="index time_ns trading_day order_count external_units fees_units announcement_count account_count "
    "expiry_count "
    "busted busted_day created_at_level idle_before_s",
    linked="market playback generator switch change restored_freezes active_logins cashiers administrator_keys "
    "users usernames contacts accounts venues instruments codes calendars matcher risk triggers monitor "
    "liquidations settlements imports announcements contests presence rules fund former ids",
    derived="real_ns orders levels sums work changing_phase",
)
DIGEST: Final = "_digest"  # the attribute that Machine adds to State; stored in the header

USER: Final = Layout(
    User,
    stored="user_id username password_hash roles registration_id generation created_index created_ns status "
    "status_reason phone email real_name login_failures blocked_until_ns armed_sessions registration_print "
    "password_given reset_digest reset_until_ns is_stopped is_issuer made_admin_by",
    linked="accounts requests places logins keys factor",
    derived="debt live_orders waiting_conditionals",
)
PLACE: Final = Layout(LoginSource, stored="name known failures failed_ns blocked_until_ns")
LOGIN: Final = Layout(Login, stored="login_id began_ns origin client ended_ns new_place")
KEY: Final = Layout(
    ApiKey, stored="key_id name digest scopes created_ns expires_ns addresses roles issued_by issuer_key_id suspension"
)
FACTOR: Final = Layout(SecondFactor, stored="sealed step recovery set_ns")
REQUESTS: Final = Layout(IdempotencyKeys, linked="_by_id sequences", derived="_ages _user total")
KEY_SEQUENCE: Final = Layout(KeySequence, stored="floor next_key used_ns newest_key unpacked_key", linked="results")
PACKED_RESULTS: Final = Layout(PackedResults, linked="blocks newest")
IDS: Final = Layout(KeyUsage, linked="keepers spared", derived="total")
ADMINISTRATOR_KEYS: Final = Layout(AdministratorKeys, linked="results")
FORMER: Final = Layout(ClosedAccounts, stored="count let_go_index", linked="closing keepers")
USAGE_RANKING: Final = Layout(UsageRanking, linked="counts classes")

CALENDAR: Final = Layout(
    Calendar, stored="calendar_id exchange phase forced following next_ns hour_ns", linked="day night holidays"
)
VENUE: Final = Layout(Venue, stored="name trade_count", linked="margin_rules product_changes rolls")
INSTRUMENT: Final = Layout(
    Instrument,
    stored="version status status_reason phase watched pre_settlement_ticks pre_close_ticks pre_open_interest "
    "settlement_ticks last_ticks open_interest day_volume day_turnover_ticks day_open_ticks day_high_ticks "
    "day_low_ticks hour_volume hour_turnover_ticks auction_price_ticks auction_volume auction_surplus "
    "assessed_ticks assessed_volume lower_limit_ticks upper_limit_ticks band_rate matching_ticks ending "
    "settlement_source settled_day settled_ns settled_lower_units settled_upper_units "
    "settled_from_units settled_benchmark delisted_day market_volume contested has_source private_fills is_halted "
    "sampled_ticks settled_margins",
    linked="terms venue holders book played rules schedule",
    derived="instrument_id exchange code close_takes tick_units tick_value margin_long margin_short open_fee "
    "close_fee close_today_fee median tracks_lots counts_messages",
)
CHARGE: Final = Layout(Charge, derived="numerator denominator amount")
BOOK: Final = Layout(Book, linked="bids asks")
SIDE: Final = Layout(Side, linked="levels", derived="direction keys volume count owners edge_key")
OWNERS: Final = Layout(OwnerIndex, derived="users")
OWN: Final = Layout(UserOrders, derived="count keys levels forced")
LEVEL: Final = Layout(Level, linked="head", derived="side key price_ticks tail volume count ahead")

ACCOUNT: Final = Layout(
    Account,
    stored="account_id account_name account_type created_ns closed freeze allow_close freeze_reason orders_alive_max "
    "order_turnover_max order_volume_max risk_level assessed_round liquidating pre_balance deposit withdraw "
    "close_profit commission margin frozen_margin frozen_fee debt withheld retired has_all_orders",
    linked="user position_limits conditionals statements flows finished positions products client_orders requests fund "
    "rules",
    derived="orders live ended_conditionals entrant sums work",
)
ACCOUNT_RULES: Final = Layout(AccountRules, stored="daily_loss_units total_lots products is_locked")
FUND: Final = Layout(InsuranceFund, stored="units covered", linked="debtors", derived="debts unpaid withheld")
SUMS: Final = Layout(
    AccountSums,
    derived="open pre_balance deposit withdraw close_profit commission margin frozen changes critical_percent "
    "enforces_quota",
)
CHANGES: Final = Layout(LedgerChanges, derived="accounts positions was_covered")
WORK: Final = Layout(WorkBudget, derived="looks over stalled total")
PRODUCT_MARGIN: Final = Layout(
    ProductMargin, stored="rule long short counted nets_orders long_orders short_orders reserved settled", linked="name"
)
POSITION: Final = Layout(Position, stored="messages traded_orders", linked="instrument product long short")
POSITION_SIDE: Final = Layout(
    PositionSide,
    stored="today today_cost his his_cost his_open_cost frozen_today frozen_his opening margin",
    linked="today_lots his_lots",
    derived="direction",
)
LOT: Final = Layout(Lot, stored="day trade_id volume cost")
ORDER: Final = Layout(
    Order,
    stored="order_id client_order_id direction offset price_type price_ticks volume left filled_cost time_condition "
    "volume_condition min_volume post_only self_trade gtd_day source state cancel_reason frozen_margin frozen_fee "
    "frozen_his frozen_today insert_index insert_ns update_ns",
    linked="account instrument side",
    derived="position level before after",
)
MATCHER: Final = Layout(Matcher, stored="finished_count", linked="orders keepers", derived="stay_ns moved")

CONDITIONAL: Final = Layout(
    Conditional,
    stored="conditional_id direction offset volume price_type price_ticks condition comparison trigger_ticks "
    "valid_until_ns client_order_id fingerprint insert_index insert_ns ended_ns reached state order_id code detail "
    "bracket_id entry_order_id misses cancel_resting_closes close_today_first closing queued_order_id queued_filled "
    "ordered_volume closed_volume trigger_trade_id",
    linked="account instrument",
)
QUEUE: Final = Layout(Queue, linked="levels", derived="sign keys")
WATCH: Final = Layout(Watch, linked="above below")
TRIGGERS: Final = Layout(
    Triggers,
    stored="count ended_count",
    linked="conditionals watches fired halted starved retries expiries ending keepers",
    derived="legs scanned",
)
AGENDA: Final = Layout(Agenda, linked="_moments", derived="_order")

MONITOR: Final = Layout(
    Monitor,
    stored="round round_ns trades assessed_day everything next_holder alert_count",
    linked="instruments holders touched deferred announced alerts",
)
ANNOUNCED: Final = Layout(Announced, stored="level alerted_ns")
LIQUIDATION: Final = Layout(
    Liquidation,
    stored="liquidation_id reason by everything state started_ns ended_ns margin_before margin_after balance_before "
    "balance_after lots loss steps retries retry_ns is_carried_over is_for_loss",
    linked="account order_ids working",
)
WORKING: Final = Layout(Working, stored="left", linked="liquidation")
LIQUIDATIONS: Final = Layout(
    Liquidations,
    stored="count listed_day listed_next",
    linked="running finished agenda orders watched waiting unmatched",
)

MARKED: Final = Layout(Marked, stored="pre_balance deposit withdraw close_profit position_profit commission")
RUNNING: Final = Layout(
    Running,
    stored="trading_day instrument_cursor account_cursor settled commission_units profit_units closes",
    linked="marked",
    derived="instruments accounts",
)
SETTLEMENTS: Final = Layout(Settlements, linked="running listed results")
CHANGE: Final = Layout(
    RunningChange, stored="by stage place holder trading_day reason profit_units", linked="instruments outcomes"
)
SWITCH: Final = Layout(
    MarketSwitch,
    stored="halted_index halted_ns reason cancels_orders last_conditional_id is_resuming is_turning opens cursor",
    linked="accounts",
)

ANNOUNCEMENT: Final = Layout(
    Announcement,
    stored="announcement_id title content kind priority author published_ns expires_ns withdrawn_ns",
)

CONTESTS: Final = Layout(Contests, stored="count sample_ns", linked="by_id retired cleanup")
CONTEST: Final = Layout(
    Contest,
    stored="contest_id name capital_units scoring instruments start_ns end_ns status round finished_ns "
    "has_market provisional finished_day unopened shares_book halts_market",
    linked="entrants results tapes",
)
ENTRANT: Final = Layout(
    Entrant,
    stored="name student_number peak_units drawdown trades lots group disqualified adjustments adjusted_units",
    linked="contest account partners days curve flows",
)
EQUITY_CURVE: Final = Layout(EquityCurve, stored="peak_units drawdown start_index", linked="samples")

ARMED: Final = Layout(ArmedSession, stored="name connection grace_ns", linked="user")
PRESENCE: Final = Layout(ArmedSessions, linked="armed agenda")

MARKET: Final = Layout(MarketAccount, stored="deposit_units has_real_prices", derived="owner")
PLAYED: Final = Layout(
    Played,
    stored="number index order_count price_ticks open_interest net cash_units generated bid_ticks ask_ticks mark_ticks "
    "day_volume day_turnover_ticks hour_volume hour_turnover_ticks bid_quotes ask_quotes "
    "is_quoting is_live is_generated_day missed_volume missed_prices low_ticks high_ticks",
    linked="bids asks private lots_ahead",
    derived="owner position",
)
MARKET_SIDE: Final = Layout(MarketSide, linked="queues taken", derived="direction previous_edge_key")
PRIVATE_BOOK: Final = Layout(PrivateBook, linked="orders taken")
GENERATOR: Final = Layout(Generator, stored="running seed history_days is_demo demo_run", linked="profiles scenarios")
PLAYBACK: Final = Layout(
    Playback,
    stored="recording name instruments recorded_time start_ns end_ns position_ns speed paused until_ns ended "
    "request_id",
)
IMPORTS: Final = Layout(ImportedDays, linked="contracts", derived="rows removal_count")
IMPORTED: Final = Layout(
    ImportedContract, stored="first_day version rows removal_count", linked="periods ticks_until removals"
)

LAYOUTS: Final[tuple[Layout[Any], ...]] = (
    STATE,
    USER,
    PLACE,
    LOGIN,
    KEY,
    FACTOR,
    REQUESTS,
    KEY_SEQUENCE,
    PACKED_RESULTS,
    IDS,
    ADMINISTRATOR_KEYS,
    FORMER,
    USAGE_RANKING,
    CALENDAR,
    VENUE,
    INSTRUMENT,
    CHARGE,
    BOOK,
    SIDE,
    OWNERS,
    OWN,
    LEVEL,
    ACCOUNT,
    ACCOUNT_RULES,
    FUND,
    SUMS,
    CHANGES,
    WORK,
    PRODUCT_MARGIN,
    POSITION,
    POSITION_SIDE,
    LOT,
    ORDER,
    MATCHER,
    CONDITIONAL,
    QUEUE,
    WATCH,
    TRIGGERS,
    AGENDA,
    MONITOR,
    ANNOUNCED,
    LIQUIDATION,
    WORKING,
    LIQUIDATIONS,
    MARKED,
    RUNNING,
    SETTLEMENTS,
    SWITCH,
    CHANGE,
    ANNOUNCEMENT,
    CONTESTS,
    CONTEST,
    ENTRANT,
    EQUITY_CURVE,
    ARMED,
    PRESENCE,
    IMPORTS,
    IMPORTED,
    MARKET,
    PLAYED,
    MARKET_SIDE,
    PRIVATE_BOOK,
    PLAYBACK,
    GENERATOR,
)
# Immutable records, written with all fields in declaration order.
RECORDS: Final = (Request, RiskParameters, Alert, DaySettled, ProductChanges, Schedule, SetSchedule, Bounds, Values)
