"""Account commands: open, close, change the owner, freeze, set limits, deposit and withdraw."""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin import corrections
from node.exchange.admin.contests import check_not_in_contest
from node.exchange.codec import request_bytes
from node.exchange.commands import (
    BindAccount,
    CloseAccount,
    Deposit,
    FreezeAccount,
    OpenAccount,
    SetAccountLimits,
    SetPositionLimit,
    Withdraw,
)
from node.exchange.events import (
    AccountBound,
    AccountClosed,
    AccountFrozen,
    AccountOpened,
    Event,
    FundsMoved,
    LimitsSet,
)
from node.exchange.funds import (
    account_rules,
    cash_flows,
    closed_accounts,
    debtor_orders,
    debts,
    duplicate_payments,
    limit_changes,
    loss_limit,
    restrictions,
    risk_monitor,
)
from node.exchange.funds.ledger import NO_WITHDRAWALS, Account
from node.exchange.identity.users import User
from node.exchange.levels.wording import Wording
from node.exchange.limits import quotas
from node.exchange.limits.idempotency import IdempotentRequest, Request, is_administrators, key_scope
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note, is_label
from node.exchange.types import (
    ACCOUNTS_MAX,
    ACCOUNTS_PER_USER_MAX,
    BALANCE_UNITS_MAX,
    ENCODABLE_MAX,
    NOTIONAL_UNITS_MAX,
    ORDERS_ALIVE_PER_ACCOUNT_MAX,
    TEXT_MAX,
    TRANSFER_UNITS_MAX,
    VOLUME_MAX,
    AccountType,
    FreezeKind,
    FundsKind,
    UserStatus,
)

FULL: Final = int(FreezeKind.FULL)
LEFT_NAMED_MAX: Final = 3  # a rejection names this many instruments and counts the rest


def open_account(state: State, command: OpenAccount, raw: bytes, events: list[Event]) -> None:
    user = state.user(command.user_id)
    with IdempotentRequest(
        state,
        user.requests,
        command.request_id,
        request_bytes(command, raw),
        events,
        "",
        by=command.by,
        owner=user.user_id,
    ) as request:
        if request.repeated:
            return
        _check_not_opened(state, command)
        _check_owner(state, user, command.by)
        debts.check(state, user, Message("debt_blocks_accounts"))
        if not is_label(command.account_name):
            raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, Message("account_name_invalid", most=TEXT_MAX))
        if not 0 <= command.account_type <= AccountType.MARKET_MAKER:
            raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, Message("account_type_unknown", value=command.account_type))
        if not state.rules.fair_shares and len(state.accounts) >= ACCOUNTS_MAX:
            raise Refused(rejects.TOO_MANY_ACCOUNTS, Message("exchange_accounts_full", most=ACCOUNTS_MAX))
        restricted = restrictions.restricted_accounts(state, user)
        restrictions.check_opener(user, command.by, restricted)
        account = create(state, user, command.account_name, command.account_type, events)
        restrictions.inherit(state, account, restricted, events)
        if restrictions.has_limits(account):
            limit_changes.follow(state, account, events)
        request.ref = account.account_id


def _check_not_opened(state: State, command: OpenAccount) -> None:
    """Raise Refused if another administrator has opened an account for this user with the same key."""
    if not is_administrators(state, command.by, command.user_id):
        return
    for user_id, first in _openings(state, command):
        message = Message(
            "account_already_opened",
            username=state.users[user_id].username,
            account_id=first.ref,
            request_id=command.request_id,
        )
        raise Refused(rejects.REQUEST_ID_REUSED, message)


def _openings(state: State, command: OpenAccount) -> list[tuple[str, Request]]:
    """Return the sender and the result of each executed request with this key, also from before rules level 16."""
    found = state.administrator_keys.executed(command.user_id, command.request_id)
    if state.rules.keeps_keys_by_customer and command.request_id:
        owner = state.user(command.user_id)
        for user_id in state.cashiers:
            keys, key = key_scope(state, owner.requests, command.request_id, owner.user_id, user_id, owner.user_id)
            first = keys.get(key)
            if first is not None and not first.code:
                found.append((user_id, first))
    return found


def create(state: State, user: User, name: str, kind: int, events: list[Event]) -> Account:
    """Open an empty trading account for a user. The caller must have checked the account's name and type, and the
    user's account quota.
    """
    state.account_count += 1
    account_id = f"ACC_{state.account_count:08d}"
    account = Account(account_id, user, name, kind, state.time_ns, state.fund, state.sums, state.work)
    account.has_all_orders = state.rules.tracks_evictions
    state.accounts[account_id] = account
    state.sums.open += 1
    user.accounts[account_id] = account
    events.append(AccountOpened(account_id, user.user_id, name, kind))
    return account


def close_account(state: State, command: CloseAccount, raw: bytes, events: list[Event]) -> None:
    account = _open_account(state, command.account_id)
    left = closing_blockers(account, state.rules.words)
    if left:
        raise Refused(rejects.ACCOUNT_NOT_EMPTY, Message("account_not_empty", account_id=account.account_id, left=left))
    close(state, account, events)


def close(state: State, account: Account, events: list[Event]) -> None:
    """Close an account that has no money, positions or orders. It remains available to queries, with its statements,
    until `closed_accounts` evicts it.
    """
    account.closed = True
    state.sums.open -= 1
    if state.rules.fair_shares:
        closed_accounts.add(state, account)
    events.append(AccountClosed(account.account_id))


def closing_blockers(account: Account, words: Wording) -> list[Message]:
    """List the positions, orders and funds that prevent closing an account."""
    held = [
        Message("left_position", long=position.long.volume, short=position.short.volume, instrument_id=instrument_id)
        for instrument_id, position in account.positions.items()
        if position.long.volume or position.short.volume
    ]
    left = held[:LEFT_NAMED_MAX]
    if len(held) > LEFT_NAMED_MAX:
        left.append(Message("left_more_positions", count=len(held) - LEFT_NAMED_MAX))
    if account.live:
        left.append(Message("left_orders", count=len(account.live)))
    waiting = account.pending_conditionals()
    if waiting:
        left.append(Message("left_conditionals", count=waiting))
    if account.entrant is not None:
        left.append(Message("left_contest"))
    balance = account.balance()
    if balance:
        left.append(Message("left_balance", balance=words.money(balance)))
    return left


def bind_account(state: State, command: BindAccount, raw: bytes, events: list[Event]) -> None:
    """Transfer an account to another user. It must have no orders, because those belong to the user who placed them."""
    account = _open_account(state, command.account_id)
    check_not_in_contest(account)
    user = state.user(command.user_id)
    previous = account.user
    if user is previous:
        raise Refused(
            rejects.BAD_ACCOUNT_PARAMETERS,
            Message("account_already_owned", account_id=account.account_id, user_id=user.user_id),
        )
    _check_owner(state, user, command.by)
    waiting = account.pending_conditionals()
    if account.live or waiting:
        raise Refused(
            rejects.ACCOUNT_HAS_ORDERS,
            Message("account_has_orders", account_id=account.account_id, live=len(account.live), pending=waiting),
        )
    del previous.accounts[account.account_id]
    previous.debt -= account.debt
    user.debt += account.debt
    user.accounts[account.account_id] = account
    account.user = user
    account.mark_quota_changed()
    if account.debt:
        debtor_orders.add(state, user)
        debts.mark_quotas_changed(state, previous)
        debts.mark_quotas_changed(state, user)
    account.client_orders.follow(state, user)
    account.requests.follow(state, user)
    if state.rules.fair_shares:
        for ranking, kept in (
            (state.matcher.keepers, len(account.finished)),
            (state.triggers.keepers, len(account.ended_conditionals)),
        ):
            ranking.add(previous, -kept)
            ranking.add(user, kept)
    events.append(AccountBound(account.account_id, user.user_id, previous.user_id))


def freeze_account(state: State, command: FreezeAccount, raw: bytes, events: list[Event]) -> None:
    account = _open_account(state, command.account_id)
    kind = command.kind
    if not 0 <= kind <= FULL:
        raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, Message("freeze_kind_unknown", value=kind))
    check_note("reason", command.reason, rejects.BAD_ACCOUNT_PARAMETERS)
    account.freeze = kind
    account.allow_close = command.allow_close if kind else True
    account.freeze_reason = command.reason if kind else ""
    account.mark_quota_changed()
    events.append(AccountFrozen(account.account_id, kind, account.allow_close, command.reason))
    corrections.cancel_frozen(state, account, events)


def set_account_limits(state: State, command: SetAccountLimits, raw: bytes, events: list[Event]) -> None:
    account = _open_account(state, command.account_id)
    bounds = (
        ("orders_alive", command.orders_alive, ORDERS_ALIVE_PER_ACCOUNT_MAX),
        ("order_turnover_units", command.order_turnover_units, NOTIONAL_UNITS_MAX),
        ("order_volume", command.order_volume, VOLUME_MAX),
    )
    for field, value, most in bounds:
        if not 0 <= value <= most:
            raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, state.rules.words.outside(field, value, 0, most))
    if command.rules is not None:
        limit_changes.check_rules(state, command.rules)
    account.orders_alive_max = command.orders_alive
    account.order_turnover_max = command.order_turnover_units
    account.order_volume_max = command.order_volume
    events.append(LimitsSet(account.account_id, ""))
    if command.rules is not None:
        loss_limit.follow_limit(state, account, command.rules.daily_loss_units, events)
        account_rules.assign(account, command.rules)
    limit_changes.follow(state, account, events)


def set_position_limit(state: State, command: SetPositionLimit, raw: bytes, events: list[Event]) -> None:
    account = _open_account(state, command.account_id)
    instrument_id = state.instrument(command.instrument_id).instrument_id
    lots = command.lots
    if not 0 <= lots <= NOTIONAL_UNITS_MAX:  # no position can be larger, as a lot is worth at least one unit
        raise Refused(
            rejects.BAD_ACCOUNT_PARAMETERS, Message("position_limit_range", lots=lots, most=NOTIONAL_UNITS_MAX)
        )
    if lots:
        account.position_limits[instrument_id] = lots
    else:
        account.position_limits.pop(instrument_id, None)
    events.append(LimitsSet(account.account_id, instrument_id))


def deposit(state: State, command: Deposit, raw: bytes, events: list[Event]) -> None:
    account = state.account(command.account_id)
    duplicate_payments.check_condition(state, account, command)
    with _once(state, account, command, raw, events) as request:
        if request.repeated:
            return
        duplicate_payments.check(state, account, command)
        amount = command.amount_units
        _check_transfer(amount, command.bank, command.remark, state.rules.words)
        _check_open(account)
        check_not_in_contest(account)
        if account.freeze == FULL:
            raise _frozen(account)
        balance = account.balance() + amount
        if not -ENCODABLE_MAX <= balance <= BALANCE_UNITS_MAX:
            words = state.rules.words
            raise Refused(rejects.DEPOSIT_FAILED, Message("balance_out_of_range", balance=words.money(balance)))
        duplicate_payments.remember(state, account, command, request)
        account.pay_in(amount)
        state.external_units += amount
        debts.release(state)
        kind = FundsKind.BANK_IN if command.bank else FundsKind.DEPOSIT
        _moved(state, account, kind, amount, balance, command.bank, command.remark, events)


def withdraw(state: State, command: Withdraw, raw: bytes, events: list[Event]) -> None:
    account = state.account(command.account_id)
    duplicate_payments.check_condition(state, account, command)
    with _once(state, account, command, raw, events) as request:
        if request.repeated:
            return
        duplicate_payments.check(state, account, command)
        amount = command.amount_units
        _check_transfer(amount, command.bank, command.remark, state.rules.words)
        _check_open(account)
        check_not_in_contest(account)
        if account.freeze in NO_WITHDRAWALS:
            raise _frozen(account)
        debts.check(state, account.user, Message("debt_blocks_withdrawals"))
        free = _withdrawal_limit(state, account)
        balance = account.balance() - amount
        if amount > free or balance > ENCODABLE_MAX:
            raise withdrawal_too_large(state, amount, free, account.withheld_profit())
        duplicate_payments.remember(state, account, command, request)
        account.pay_out(amount)
        state.external_units -= amount
        kind = FundsKind.BANK_OUT if command.bank else FundsKind.WITHDRAW
        _moved(state, account, kind, amount, balance, command.bank, command.remark, events)


def withdrawal_too_large(state: State, amount: int, free: int, withheld: int = 0) -> Refused:
    words = state.rules.words
    message = Message("withdrawal_too_large", amount=words.money(amount), free=words.money(free))
    if withheld and state.rules.names_withheld_profit:
        message = Message("profit_withheld", message=message, withheld=words.money(withheld))
    return Refused(rejects.WITHDRAWAL_FAILED, message)


def _withdrawal_limit(state: State, account: Account) -> int:
    if state.rules.enforces_quota:
        return account.withdrawal_limit_of(account.balance(), account.position_profit())
    return account.withdrawable()


def _once(
    state: State, account: Account, command: Deposit | Withdraw, raw: bytes, events: list[Event]
) -> IdempotentRequest:
    return IdempotentRequest(
        state,
        account.requests,
        command.request_id,
        request_bytes(command, raw),
        events,
        account.account_id,
        by=command.by,
        owner=account.user.user_id,
    )


def _moved(
    state: State,
    account: Account,
    kind: FundsKind,
    amount: int,
    balance: int,
    bank: str,
    remark: str,
    events: list[Event],
) -> None:
    moved = FundsMoved(account.account_id, int(kind), amount, balance, bank, remark)
    cash_flows.keep(account, state.index, state.time_ns, moved)
    risk_monitor.touch(state, account)
    events.append(moved)


def _check_transfer(amount: int, bank: str, remark: str, words: Wording) -> None:
    if not 1 <= amount <= TRANSFER_UNITS_MAX:
        raise Refused(
            rejects.BAD_AMOUNT,
            Message(
                "amount_range", amount=words.money(amount), least=words.money(1), most=words.money(TRANSFER_UNITS_MAX)
            ),
        )
    if bank and not is_label(bank):
        raise Refused(rejects.BAD_ACCOUNT_PARAMETERS, Message("bank_invalid", most=TEXT_MAX))
    check_note("remark", remark, rejects.BAD_ACCOUNT_PARAMETERS, TEXT_MAX)


def _check_open(account: Account) -> None:
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("account_closed", account_id=account.account_id))


def _frozen(account: Account) -> Refused:
    kind = FreezeKind(account.freeze).name
    return Refused(
        rejects.ACCOUNT_FROZEN,
        Message("account_funds_frozen", account_id=account.account_id, kind=kind, reason=account.freeze_reason),
    )


def _open_account(state: State, account_id: str) -> Account:
    """Look up an account that is still open. Raises Refused if it is unknown or closed."""
    account = state.account(account_id)
    _check_open(account)
    return account


def _check_owner(state: State, user: User, by: str) -> None:
    """Raise Refused unless the user is allowed to own one more account.

    A request made on the user's behalf (`by` is an administrator, or empty for the node itself) may exceed the user's
    account quota. That is how extra accounts are granted.
    """
    if user.status != UserStatus.ACTIVE:
        raise Refused(
            rejects.USER_FROZEN, Message("owner_not_active", user_id=user.user_id, status=UserStatus(user.status).name)
        )
    if state.rules.fair_shares:
        granted = by != user.user_id or bool(user.roles & quotas.ADMIN)
        taken, own = state.former.held(state.accounts), state.former.held_by(user)
        quotas.check(quotas.ACCOUNTS, taken, own, granted, rejects.TOO_MANY_ACCOUNTS, Message("quota_accounts"))
    elif len(user.accounts) >= ACCOUNTS_PER_USER_MAX:
        raise Refused(
            rejects.TOO_MANY_ACCOUNTS, Message("user_accounts_full", user_id=user.user_id, most=ACCOUNTS_PER_USER_MAX)
        )


HANDLERS: Final[Handlers] = {
    OpenAccount: open_account,
    CloseAccount: close_account,
    BindAccount: bind_account,
    FreezeAccount: freeze_account,
    SetAccountLimits: set_account_limits,
    SetPositionLimit: set_position_limit,
    Deposit: deposit,
    Withdraw: withdraw,
}
