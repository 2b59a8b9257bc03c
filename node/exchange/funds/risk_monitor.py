"""The risk monitor: periodically computes each account's risk level at current prices, and raises an alert when it
changes (RULES.md, risk-levels).

It adds no cost to a trade. At most once per `ROUND_NS` of log time, an AdvanceClock starts a round. The round visits
accounts marked by `touch` and the holders of instruments whose price or volume changed, in the same order on every
replica. `WORK_PER_COMMAND` limits each command, and a cursor in the state records where to resume.

An alert reports that an account entered a level, from below or above. The same level is not reported twice within
`alert_interval_ns`. A suppressed change is checked again when the interval ends, so a lasting change is never lost.

An account at the LIQUIDATION level is passed to `liquidation`, and one with rules to `loss_limit`.
"""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from node.exchange import rejects
from node.exchange.commands import SetRiskParameters
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, RiskAlerted, RiskParametersSet
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds import debts, liquidation, loss_limit
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import FOURTEEN
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.trading_day.agenda import Agenda
from node.exchange.types import (
    ALERTS_KEPT,
    NOTIONAL_UNITS_MAX,
    ORDERS_ALIVE_PER_ACCOUNT_MAX,
    PRICE_TICKS_MAX,
    RiskLevel,
    saturate,
)

ROUND_NS: Final = 1_000_000_000  # minimum log time between the starts of two rounds
WORK_PER_COMMAND: Final = 4_000  # accounts visited plus positions valued; 2 to 4 ms
START_COST: Final = 8  # work charged for starting a liquidation
DEFERRED_PER_COMMAND: Final = 200
PERCENT_MAX: Final = 1_000  # highest allowed threshold of a level
RETRY_NS_MIN: Final = 10_000_000  # log time; more often would only fill the log
DAY_NS: Final = 86_400 * 10**9
RETRIES_MAX: Final = 100_000
NORMAL: Final = int(RiskLevel.NORMAL)
ELEVATED: Final = int(RiskLevel.ELEVATED)
HIGH: Final = int(RiskLevel.HIGH)
CRITICAL: Final = int(RiskLevel.CRITICAL)
LIQUIDATION: Final = int(RiskLevel.LIQUIDATION)


class Alert(msgspec.Struct, frozen=True, gc=False):
    """A risk alert for an account, stored so that it can be queried later. It has the fields of `events.RiskAlerted`,
    and the time.
    """

    alert_id: int
    time_ns: int
    account_id: str
    level: int
    previous_level: int
    margin_units: int
    balance_units: int  # clamped to 64 bits


class Announced:
    """The risk level in an account's most recent alert, and the time (ns) of its last alert for each level."""

    __slots__ = ("alerted_ns", "level")

    def __init__(self) -> None:
        self.level = NORMAL
        self.alerted_ns = [0] * len(RiskLevel)


class Monitor:
    """The risk monitor's state: the progress of its current pass over the accounts, the accounts to check in the next
    pass, and past alerts.
    """

    __slots__ = (
        "alert_count",
        "alerts",
        "announced",
        "assessed_day",
        "deferred",
        "everything",
        "holders",
        "instruments",
        "next_holder",
        "round",
        "round_ns",
        "touched",
        "trades",
    )

    def __init__(self) -> None:
        self.round = 0  # number of the running or the last round
        self.round_ns = 0  # when it began
        self.trades = 0  # trade count of all venues when it began
        self.assessed_day = 0  # the trading day on which it began
        self.everything = False  # the next round checks the holders of every instrument
        self.instruments: deque[Instrument] = deque()  # instruments whose holders this round has yet to visit
        self.holders: list[Account] = []  # the accounts being visited now
        self.next_holder = 0
        self.touched: dict[str, Account] = {}  # extra accounts for the next round
        self.deferred: Agenda[str] = Agenda()  # account ids to reassess later
        self.announced: dict[str, Announced] = {}  # accounts that have had an alert
        self.alerts: deque[Alert] = deque(maxlen=ALERTS_KEPT)  # oldest first
        self.alert_count = 0


def touch(state: State, account: Account) -> None:
    """Make the risk monitor recheck an account in its next pass, because the account's risk ratio may have changed
    without a trade.
    """
    state.monitor.touched[account.account_id] = account


def end_entry(state: State) -> None:
    """Recheck the accounts with rules that a log entry has changed. Order fees and corrections need no trade."""
    for account in state.sums.changes.accounts:
        if account.rules is not None:
            touch(state, account)


def touch_holders(state: State, instrument: Instrument) -> None:
    """Make the risk monitor recheck every account with a position in an instrument, because the instrument's margin
    rates or its mark changed. The pass does the work, so this call takes constant time.
    """
    instrument.assessed_volume = -1
    state.monitor.trades = -1


def level_of(parameters: RiskParameters, margin: int, balance: int) -> int:
    """Return the types.RiskLevel for the risk ratio margin / balance, computed exactly.

    An account that uses no margin is NORMAL. An account that uses margin and has a zero or negative balance is at the
    highest level.
    """
    if margin <= 0:
        return NORMAL
    if margin * 100 >= balance * parameters.liquidation_percent:
        return LIQUIDATION
    if margin * 100 >= balance * parameters.critical_percent:
        return CRITICAL
    if margin * 100 >= balance * parameters.high_percent:
        return HIGH
    if margin * 100 >= balance * parameters.elevated_percent:
        return ELEVATED
    return NORMAL


def set_risk_parameters(state: State, command: SetRiskParameters, raw: bytes, events: list[Event]) -> None:
    """Replace the exchange's risk parameters. The risk monitor then rechecks every account that has positions."""
    parameters = checked_parameters(state, command)
    if parameters.critical_percent != state.risk.critical_percent and state.rules.level >= FOURTEEN.level:
        for account in state.accounts.values():
            if account.margin or (account.frozen_margin and state.rules.enforces_quota):
                account.mark_changed()  # its withdrawal quota depends on the critical level
    state.set_risk(parameters)
    state.monitor.everything = True
    events.append(RiskParametersSet())


def checked_parameters(state: State, command: SetRiskParameters) -> RiskParameters:
    """Return the risk parameters in a SetRiskParameters command. Raises Refused if one is out of range."""
    elevated, high, critical = command.elevated_percent, command.high_percent, command.critical_percent
    limit = command.liquidation_percent
    bounds = (
        ("elevated_percent", elevated, 1, PERCENT_MAX),
        ("high_percent", high, elevated + 1, PERCENT_MAX),
        ("critical_percent", critical, high + 1, PERCENT_MAX),
        ("liquidation_percent", limit, critical, PERCENT_MAX),
        ("release_percent", command.release_percent, 1, limit - 1),
        ("liquidation_step_ticks", command.liquidation_step_ticks, 1, PRICE_TICKS_MAX),
        ("liquidation_retry_ns", command.liquidation_retry_ns, RETRY_NS_MIN, DAY_NS),
        ("liquidation_retries_max", command.liquidation_retries_max, 1, RETRIES_MAX),
        ("alert_interval_ns", command.alert_interval_ns, 0, DAY_NS),
        ("orders_alive_max", command.orders_alive_max, 1, ORDERS_ALIVE_PER_ACCOUNT_MAX),
        ("order_turnover_max_units", command.order_turnover_max_units, 0, NOTIONAL_UNITS_MAX),
    )
    for field, value, least, most in bounds:
        if not least <= value <= most:
            raise Refused(rejects.BAD_RISK_PARAMETERS, state.rules.words.outside(field, value, least, most))
    return RiskParameters(
        elevated,
        high,
        critical,
        limit,
        command.release_percent,
        command.liquidation_step_ticks,
        command.liquidation_retry_ns,
        command.liquidation_retries_max,
        command.alert_interval_ns,
        command.orders_alive_max,
        command.order_turnover_max_units,
    )


def due_ns(state: State) -> int:
    """Return the time at which the risk monitor next has accounts to assess, or 0 if it has none."""
    monitor = state.monitor
    if _walking(monitor):
        return state.time_ns
    due = monitor.deferred.next_ns()
    if _has_changes(state):
        begin_ns = monitor.round_ns + ROUND_NS
        due = begin_ns if due == 0 or begin_ns < due else due
    return due


def _walking(monitor: Monitor) -> bool:
    return monitor.next_holder < len(monitor.holders) or bool(monitor.instruments)


def _has_changes(state: State) -> bool:
    """Return True if anything that could affect an account's risk level has changed since the risk monitor's last
    pass.
    """
    monitor = state.monitor
    return (
        bool(monitor.touched)
        or monitor.everything
        or monitor.trades != _trades(state)
        or monitor.assessed_day != state.trading_day
    )


def _trades(state: State) -> int:
    return sum(venue.trade_count for venue in state.venues.values())


def advance(state: State, events: list[Event]) -> None:
    """Continue the risk monitor's current pass over the accounts, or start a new pass if one is due."""
    monitor = state.monitor
    if not _walking(monitor) and state.time_ns >= monitor.round_ns + ROUND_NS and _has_changes(state):
        _begin_round(state)
    left = WORK_PER_COMMAND
    for account_id in monitor.deferred.take(state.time_ns, DEFERRED_PER_COMMAND):
        left -= _assess(state, state.accounts[account_id], events)
    this_round = monitor.round
    while left > 0 and _walking(monitor):
        left -= 1
        if monitor.next_holder >= len(monitor.holders):
            monitor.holders = list(monitor.instruments.popleft().holders.values())
            monitor.next_holder = 0
            continue
        account = monitor.holders[monitor.next_holder]
        monitor.next_holder += 1
        if account.assessed_round != this_round:
            account.assessed_round = this_round
            left -= _assess(state, account, events)
    if not _walking(monitor):
        monitor.holders = []
        monitor.next_holder = 0


def _begin_round(state: State) -> None:
    """Start a new pass of the risk monitor: queue the accounts marked for rechecking, and the instruments that changed
    since the last pass. O(instruments).
    """
    monitor = state.monitor
    everything = monitor.everything or monitor.assessed_day != state.trading_day
    monitor.round += 1
    monitor.round_ns = state.time_ns
    monitor.trades = _trades(state)
    monitor.assessed_day = state.trading_day
    monitor.everything = False
    for instrument in state.instruments.values():
        last, volume = instrument.last_ticks, instrument.day_volume
        if everything or last != instrument.assessed_ticks or volume != instrument.assessed_volume:
            instrument.assessed_ticks = last
            instrument.assessed_volume = volume
            monitor.instruments.append(instrument)
    monitor.holders = list(monitor.touched.values())
    monitor.next_holder = 0
    monitor.touched = {}


def _assess(state: State, account: Account, events: list[Event]) -> int:
    """Compute an account's risk level, then raise an alert, start a liquidation or collect debts as needed. Return the
    CPU cost of this call, counted in position valuations.
    """
    margin, cost = account.margin, len(account.positions)
    if account.rules is not None:
        count = len(events)
        loss_limit.enforce(state, account, account.rules, events)
        cost += len(account.positions) + START_COST * (len(events) - count)
    if margin or account.risk_level != NORMAL or state.rules.debts_bind:
        balance = account.balance()
        marked = balance if account.entrant is None else account.marked_balance()
        level = level_of(state.risk, margin, marked)
        account.risk_level = level
        if level or account.account_id in state.monitor.announced:
            _announce(state, account, level, margin, marked, events)
        if level == LIQUIDATION and not account.liquidating:
            liquidation.start(state, account, "", "", False, events)
            cost += START_COST
        cost += debts.follow(state, account, balance, events)
    if account.liquidating:
        liquidation.wake(state, account)
    return cost


def _announce(state: State, account: Account, level: int, margin: int, balance: int, events: list[Event]) -> None:
    """Raise an alert if an account's risk level differs from that in its last alert. Alerts for the same level are sent
    at most once per alert interval.
    """
    monitor, account_id, now_ns = state.monitor, account.account_id, state.time_ns
    announced = monitor.announced.get(account_id)
    if announced is None:
        announced = monitor.announced[account_id] = Announced()
    previous = announced.level
    if level == previous:
        monitor.deferred.drop(account_id)
        return
    alerted_ns = announced.alerted_ns[level]
    if alerted_ns and now_ns < alerted_ns + state.risk.alert_interval_ns:
        monitor.deferred.set(account_id, alerted_ns + state.risk.alert_interval_ns)
        return
    monitor.deferred.drop(account_id)
    announced.level = level
    announced.alerted_ns[level] = now_ns
    monitor.alert_count += 1
    alert = Alert(monitor.alert_count, now_ns, account_id, level, previous, saturate(margin), saturate(balance))
    monitor.alerts.append(alert)
    events.append(RiskAlerted(alert.alert_id, account_id, level, previous, alert.margin_units, alert.balance_units))


HANDLERS: Final[Handlers] = {SetRiskParameters: set_risk_parameters}
