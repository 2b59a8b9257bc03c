"""Upgrades the exchange to the next rules level (version of its trading rules), and migrates existing orders and
accounts.

Upgrade between a settlement and the next opening, because the command may reprocess all resting closing orders of the
affected exchanges.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin import contest_suspensions
from node.exchange.codes import AUCTION_NO_CANCEL, AUCTION_ORDER, CLOSE
from node.exchange.commands import RaiseRules
from node.exchange.contracts import main_contracts
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, RulesRaised
from node.exchange.execution import auction, evictions, limit_priority, risk
from node.exchange.funds import (
    clearing,
    closed_accounts,
    debtor_orders,
    debts,
    duplicate_payments,
    open_lots,
    risk_monitor,
)
from node.exchange.funds.ledger import Account
from node.exchange.identity import issued_keys, user_admin
from node.exchange.levels.rules import EIGHT, ELEVEN, LaterRelease, Rules, needs
from node.exchange.limits import idempotency_eviction
from node.exchange.markets import history_import
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import stop_lots
from node.exchange.trading_day import sessions


def raise_rules(state: State, command: RaiseRules, raw: bytes, events: list[Event]) -> None:
    """Upgrade the exchange to the next rules level (version of its trading rules). Raises Refused if the command asks
    for any other level, and LaterRelease if this release does not support it.
    """
    following = state.rules.level + 1
    if command.level != following:
        raise Refused(
            rejects.BAD_RULES_LEVEL,
            Message("rules_level_not_next", level=command.level, current=state.rules.level, next=following),
        )
    if following > len(state.levels):
        raise LaterRelease(needs(f"entry {state.index}", command.level, command.release))
    follow(state, state.levels[following - 1])
    if following >= EIGHT.level and not state.users and not state.instruments:
        state.created_at_level = following
    events.append(RulesRaised(following))
    if state.rules.suspends_issued_keys:
        issued_keys.report_suspended(state, events)
    debts.note_all(state, events)
    sessions.follow_calendars(state, events)
    if following == ELEVEN.level:  # a running auction may now match at another price
        for instrument in state.instruments.values():
            if AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL:
                auction.review(instrument, events)


def follow(state: State, rules: Rules) -> None:
    """Switch the exchange to a new version of its trading rules, and migrate existing orders and accounts to it."""
    if rules.fair_shares and not state.rules.fair_shares:
        _share(state)
    if rules.tracks_every_eviction and not state.rules.tracks_every_eviction:
        for account in state.accounts.values():
            account.has_all_orders = not evictions.may_lack_orders(state, account)
    before_rules = state.rules
    state.set_rules(rules)
    if rules.books_payments_once and not before_rules.books_payments_once:
        duplicate_payments.adopt(state)
    if rules.enforces_quota and not before_rules.enforces_quota:
        for account in state.accounts.values():
            if account.margin or account.frozen_margin or account.freeze or account.entrant or account.user.debt:
                account.mark_quota_changed()
    if rules.money_pays_debts and not before_rules.money_pays_debts:
        debts.count_money(state)
    if rules.debtors_lose_orders and not before_rules.debtors_lose_orders:
        for user in state.users.values():
            if user.debt:
                debtor_orders.add(state, user)
    if rules.opening_needs_role and not before_rules.opening_needs_role:
        for user in state.users.values():
            if risk.lacks_trading_role(user, rules):
                debtor_orders.add(state, user)
    if rules.forgets_entrants and not before_rules.forgets_entrants:
        for contest in state.contests.by_id.values():
            contest.anonymise_deleted(state.users)
    if rules.caps_key_roles and not before_rules.caps_key_roles:
        for user in state.users.values():
            for key in user.keys.values():
                key.roles = user.roles
    if rules.suspends_issued_keys and not before_rules.suspends_issued_keys:
        issued_keys.adopt(state)
    if rules.forgets_account_names and not before_rules.forgets_account_names:
        for user in state.users.values():
            if user.status == user_admin.DELETED:
                user_admin.erase_account_names(user)
    if rules.shares_halts and not before_rules.shares_halts:
        contest_suspensions.adopt(state)
    if rules.shares_ids and not before_rules.shares_ids:
        for user in state.users.values():
            if user.requests.total:
                idempotency_eviction.classify(state, user)
    if rules.rolls_at_settlement and not before_rules.rolls_at_settlement:
        main_contracts.adopt(state)
    if rules.imports_history and not before_rules.imports_history:
        history_import.adopt(state)
    if not rules.unique_contacts:
        state.contacts.clear()
    regrouped: dict[str, Account] = {}
    for instrument in state.instruments.values():
        before, group = instrument.close_takes, instrument.margin_group
        instrument.follow(state.rules)
        limit_priority.follow_limits(instrument)
        if instrument.close_takes != before:
            _choose_lots_anew(instrument)
        if rules.tracks_lots and not before_rules.tracks_lots:
            _list_lots(instrument)
        if rules.reopens_at_market and not before_rules.reopens_at_market and (played := instrument.played):
            played.is_quoting = bool(played.bid_ticks or played.ask_ticks or played.bids.queues or played.asks.queues)
        if instrument.margin_group != group:
            regrouped |= instrument.holders
    if rules.reserves_margin_steps and not before_rules.reserves_margin_steps:
        for account in state.accounts.values():
            if account.awaits_higher_margin():
                account.mark_quota_changed()
    if rules.stops_spare_new_lots and not before_rules.stops_spare_new_lots:
        stop_lots.adopt(state)
    if rules.private_markets and not before_rules.private_markets:
        for contest in state.contests.by_id.values():
            contest.shares_book = contest.running
    if rules.nets_orders and not before_rules.nets_orders:
        # An account with opening orders keeps its figures until the next settlement.
        regrouped |= {name: one for name, one in state.accounts.items() if one.products and not one.frozen_margin}
    for account in regrouped.values():
        account.share_margins()
        if account.risk_level or account.liquidating:
            risk_monitor.touch(state, account)


def _share(state: State) -> None:
    """Compute each user's initial resource usage when an upgrade turns on per-user quotas. Closed accounts count
    against their user's quota for one more day.
    """
    for account in state.accounts.values():
        state.matcher.keepers.add(account.user, len(account.finished))
        state.triggers.keepers.add(account.user, len(account.ended_conditionals))
        if account.closed:
            closed_accounts.add(state, account)


def _list_lots(instrument: Instrument) -> None:
    """List the lots that are held from before the upgrade. Only their average cost is known."""
    for account in instrument.holders.values():
        position = account.positions[instrument.instrument_id]
        for side in (position.long, position.short):
            open_lots.put_back(side.today_lots, side.today, side.today_cost)
            open_lots.put_back(side.his_lots, side.his, side.his_open_cost)


def _choose_lots_anew(instrument: Instrument) -> None:
    """After a rules upgrade, recompute whether each resting CLOSE order closes today's lots or older ones, oldest order
    first.

    Each order's total is unchanged, so there are enough lots. Fees are recomputed without a funds check, as for any
    closing order.
    """
    orders = [order for side in (instrument.book.bids, instrument.book.asks) for order in side.orders()]
    closing = sorted((order.order_id, order) for order in orders if order.offset == CLOSE)
    for _, order in closing:
        clearing.freeze_lots(order, 0, 0)
    for _, order in closing:
        lots = clearing.closable(CLOSE, order.side, instrument.close_takes, order.left)
        assert lots is not None, order.order_id
        clearing.freeze_lots(order, *lots)
        clearing.set_reservation(order, *clearing.reservation(order))


HANDLERS: Final[Handlers] = {RaiseRules: raise_rules}
