"""The exchange's replicated state, with methods to look up users, accounts and instruments. Only the command handlers
that `machine` calls may change it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from node.exchange import rejects
from node.exchange.admin.contests import Contests
from node.exchange.commands import Command
from node.exchange.contracts.term_change_state import RunningChange
from node.exchange.events import Event
from node.exchange.execution.matching import Matcher
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.closed_accounts import ClosedAccounts
from node.exchange.funds.ledger import AccountSums, InsuranceFund
from node.exchange.levels.rules import Rules
from node.exchange.limits.administrator_keys import AdministratorKeys
from node.exchange.limits.idempotency_eviction import KeyUsage
from node.exchange.limits.work_budget import WorkBudget
from node.exchange.markets.generator_state import Generator
from node.exchange.markets.imported_days import ImportedDays
from node.exchange.markets.market_account import MarketAccount
from node.exchange.markets.playback_state import Playback
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.trading_day.switch_state import MarketSwitch

if TYPE_CHECKING:
    from node.exchange.admin.announcements import Announcement
    from node.exchange.contracts.instruments import Instrument, Venue
    from node.exchange.funds.ledger import Account
    from node.exchange.funds.liquidation import Liquidations
    from node.exchange.funds.risk_monitor import Monitor
    from node.exchange.identity.cancel_on_disconnect import ArmedSessions
    from node.exchange.identity.users import User
    from node.exchange.stops.conditionals import Triggers
    from node.exchange.trading_day.calendar import Calendar
    from node.exchange.trading_day.settlement import Settlements


class State:
    """The whole state of the exchange. Public attributes may be read freely; only `Machine.apply` changes them."""

    def __init__(
        self,
        triggers: Triggers,
        monitor: Monitor,
        liquidations: Liquidations,
        settlements: Settlements,
        presence: ArmedSessions,
        levels: Sequence[Rules],
    ) -> None:
        self.index = 0  # log index of the last applied entry
        self.real_ns = 0  # its leader-stamped time
        self.time_ns = 0  # the exchange's clock: the same, unless it follows a recording (`playback`)
        self.levels = levels  # the rules levels that this release supports, from level 1
        self.rules = levels[0]  # the active level
        self.trading_day = 0  # the open one, YYYYMMDD; 0 before the first AdvanceClock
        self.users: dict[str, User] = {}
        self.usernames: dict[str, User] = {}
        self.contacts: dict[str, User] = {}  # phone numbers and e-mail addresses in use
        self.idle_before_s = 0  # logins that began earlier have ended by idleness, except `active_logins`
        self.active_logins: dict[str, None] = {}
        self.accounts: dict[str, Account] = {}
        self.account_count = 0  # ids assigned
        self.former = ClosedAccounts()
        self.ids = KeyUsage()
        self.administrator_keys = AdministratorKeys()
        self.cashiers: dict[str, None] = {}  # ids of the users whose keys from below level 16 may name payments
        self.venues: dict[str, Venue] = {}
        self.instruments: dict[str, Instrument] = {}
        self.codes: dict[str, Instrument | None] = {}  # bare code -> instrument; None: ambiguous
        self.calendars: dict[str, Calendar] = {}
        self.matcher = Matcher()
        self.orders = self.matcher.orders
        self.order_count = 0
        self.expiry_count = 0  # ids assigned to the closing trades of expired positions
        self.external_units = 0  # deposits minus withdrawals of all accounts, ever (conservation)
        self.fees_units = 0  # commissions of all settled days (conservation)
        self.market = MarketAccount()
        self.playback = Playback()
        self.generator = Generator()
        self.risk = RiskParameters()
        self.fund = InsuranceFund()
        self.sums = AccountSums()
        self.work = WorkBudget()
        self.triggers = triggers
        self.monitor = monitor
        self.liquidations = liquidations
        self.settlements = settlements
        self.switch = MarketSwitch()
        self.change: RunningChange | None = None
        self.restored_freezes: list[str] = []  # ids of the users and accounts that a restore froze, until reported
        self.presence = presence
        self.announcements: dict[int, Announcement] = {}
        self.announcement_count = 0
        self.contests = Contests()
        self.busted: list[str] = []  # the trades busted on `busted_day` (`trade_bust`), as a copy-on-write list
        self.busted_day = 0
        self.imports = ImportedDays()
        self.changing_phase: dict[str, Instrument] = {}  # those with `phase_changes.unfinished` work, in no fixed order
        self.created_at_level = 0  # the rules level at which the exchange was set up; 0 if that was below 8

    def is_busy(self) -> bool:
        """Return True while a settlement or a change of terms has reached only some accounts."""
        return self.settlements.running is not None or self.change is not None

    def resolve(self, text: str) -> Instrument | None:
        """Return the instrument with this full id (EXCHANGE.code) or this code alone, or None if it is unknown or
        ambiguous.
        """
        return self.instruments.get(text) or self.codes.get(text)

    def user(self, user_id: str) -> User:
        """Return a user by id. Raises Refused if there is no such user."""
        user = self.users.get(user_id)
        if user is None:
            raise Refused(rejects.USER_NOT_FOUND, Message("user_not_found", user_id=user_id))
        return user

    def set_rules(self, rules: Rules) -> None:
        self.rules = rules
        self.sums.enforces_quota = rules.enforces_quota

    def set_risk(self, parameters: RiskParameters) -> None:
        self.risk = parameters
        self.sums.critical_percent = parameters.critical_percent

    def account(self, account_id: str) -> Account:
        """Return an account by id. Raises Refused if there is no such account."""
        account = self.accounts.get(account_id)
        if account is None:
            raise Refused(rejects.ACCOUNT_NOT_FOUND, Message("account_not_found", account_id=account_id))
        return account

    def instrument(self, text: str) -> Instrument:
        """Return an instrument by its id or code. Raises Refused if there is no such instrument."""
        instrument = self.resolve(text)
        if instrument is None:
            raise Refused(rejects.INSTRUMENT_NOT_FOUND, Message("instrument_not_found", instrument_id=text))
        return instrument


# Command handlers take (state, command, its bytes, list to append events to). The first event is the response. A
# handler may raise Refused only before it changes anything.
Handler = Callable[[State, Any, bytes, list[Event]], None]
Handlers = dict[type[Command], Handler]
