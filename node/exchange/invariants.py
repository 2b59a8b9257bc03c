"""State invariants that hold after every command. Each check scans the whole state and raises InvariantError.

They cost O(orders + positions), so a node checks them only when it writes or loads a snapshot. Tests run them more
often.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from node.exchange.admin.contests import Status
from node.exchange.codes import OPEN
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.term_change_state import FOLLOWING
from node.exchange.execution import auction, limit_priority
from node.exchange.execution.book import BEYOND_KEYS
from node.exchange.funds import clearing
from node.exchange.funds.ledger import Account, AccountSums
from node.exchange.funds.positions import PositionSide
from node.exchange.markets import market_account
from node.exchange.markets.market_account import BOUND_TICKS
from node.exchange.trading_day import phase_changes, sessions
from node.exchange.types import (
    NOTIONAL_UNITS_MAX,
    POSITION_LOTS_MAX,
    ConditionalState,
    InstrumentStatus,
    MarginRule,
    OrderSource,
    Phase,
    PriceType,
    TimeCondition,
)

if TYPE_CHECKING:
    from node.exchange.execution.book import Side
    from node.exchange.execution.orders import Order
    from node.exchange.execution.owner_index import OwnerIndex
    from node.exchange.machine import Machine

DESCRIPTION_MAX: Final = 500  # characters
SUMMED: Final = ("open", "pre_balance", "deposit", "withdraw", "close_profit", "commission", "margin", "frozen")


class InvariantError(AssertionError):
    """Raised when the exchange's state is inconsistent, which indicates a bug."""


def check(machine: Machine) -> None:
    """Check all invariants of the exchange's state. Raises InvariantError for the first violation."""
    check_conservation(machine)
    check_sums(machine)
    check_debts(machine)
    check_settlement(machine)
    check_halt(machine)
    check_reservations(machine)
    for instrument in machine.instruments.values():
        check_book(machine, instrument)
        if not _is_changing(machine, instrument):
            check_resting(instrument)
            check_played(instrument)
            check_session(machine, instrument)
    check_positions(machine)
    check_conditionals(machine)
    check_liquidations(machine)
    check_presence(machine)
    check_contests(machine)
    check_shares(machine)
    check_ids(machine)


def violation(machine: Machine) -> str:
    """Describe the first broken invariant, or return an empty string if all hold."""
    try:
        check(machine)
    except InvariantError as error:
        return str(error)[:DESCRIPTION_MAX]
    except Exception as error:  # an inconsistent state can break the checks themselves
        return f"{type(error).__name__}: {error}"[:DESCRIPTION_MAX]
    return ""


def _require(condition: bool, message: str) -> None:
    """Raise unless `condition` holds. Loops over orders raise directly, so that they build no unused messages."""
    if not condition:
        raise InvariantError(message)


def check_conservation(machine: Machine) -> None:
    """Check that money is conserved.

    At every log index, even during a settlement, all balances, commissions and the market account's profit add up to
    the net deposits exactly. Rounding cannot break this:
    fees are whole units before they are charged, a close removes exactly the cost that it realises,
    and the profits of the two sides of a lot cancel out. A cash-settled lot ends at the price at which both sides are
    already valued.
    """
    total = machine.fees_units + sum(account.balance() + account.commission for account in machine.accounts.values())
    total += market_account.profit_units(machine.instruments)
    _require(
        total == machine.external_units,
        f"balances plus fees are {total}, but the external flow (net deposits) is {machine.external_units}",
    )


def check_sums(machine: Machine) -> None:
    """Check that the exchange-wide running totals of money equal the sums over all accounts."""
    counted = AccountSums()
    for account in machine.accounts.values():
        counted.add(account)
    for name in SUMMED:
        kept, found = getattr(machine.sums, name), getattr(counted, name)
        _require(kept == found, f"total {name} is stored as {kept}, but the accounts sum to {found}")


def check_debts(machine: Machine) -> None:
    """Check that the insurance fund's totals of debts and of profits blocked from withdrawal match the accounts.

    From rules level 6 on, also check that profits are withdrawable only while the fund covers all unpaid debts, that no
    account has more money blocked than it holds, and that debtors have no opening orders.
    """
    fund, accounts = machine.fund, machine.accounts.values()
    kept = (fund.debts, fund.unpaid, fund.withheld)
    found = (
        sum(account.debt for account in accounts),
        sum(account.unpaid() for account in accounts),
        sum(account.withheld for account in accounts),
    )
    _require(kept == found, f"(debts, unpaid, withheld) are stored as {kept}, but the accounts sum to {found}")
    if machine.rules.money_pays_debts and not machine.is_busy():
        _require(
            fund.covered == (fund.unpaid <= fund.units),
            f"the insurance fund's `covered` flag is wrongly {fund.covered}; unpaid debts are {fund.unpaid}",
        )
        for account in () if fund.covered else accounts:
            _require(
                account.withheld <= max(0, account.booked()),
                f"{account.account_id} has more money blocked from withdrawal than it holds",
            )
    if machine.rules.debtors_lose_orders:
        due = dict(fund.debtors.items())
        for account in accounts:
            if account.user.debt and account.user.user_id not in due:
                opens = any(order.offset == OPEN for order in account.live.values())
                _require(not opens, f"{account.account_id} has opening orders although its user is in debt")


def check_settlement(machine: Machine) -> None:
    """Check that nothing trades during settlement and that settled accounts have started the new day."""
    running = machine.settlements.running
    if running is None:
        return
    for instrument in machine.instruments.values():
        _require(instrument.phase == Phase.CLOSED, f"{instrument.instrument_id} trades while settlement is in progress")
    done = running.accounts[: running.account_cursor + (running.marked is not None)]
    for account in done:
        day = (account.deposit, account.withdraw, account.close_profit, account.commission)
        _require(day == (0, 0, 0, 0), f"{account.account_id} is settled, but its daily totals were not reset: {day}")
        _require(account.position_profit() == 0, f"{account.account_id} is settled, but has a position profit")
        for instrument_id, position in account.positions.items():
            _require(
                position.long.today == position.short.today == 0,
                f"{account.account_id} {instrument_id}: the position is settled, but still has lots opened today",
            )


def check_halt(machine: Machine) -> None:
    """Check that a halt covers every instrument, and that none stays halted after it."""
    switch = machine.switch
    for name, instrument in machine.instruments.items():
        if instrument.is_halted:
            _require(instrument.phase == Phase.CLOSED, f"{name} is halted, but not closed")
        if not switch.is_resuming:
            _require(instrument.is_halted == bool(switch.halted_index), f"{name} does not follow the market's halt")


def _is_changing(machine: Machine, instrument: Instrument) -> bool:
    """Return True if a running change has yet to bring an instrument's orders, margins and phase up to date."""
    change = machine.change
    if change is None or change.stage > FOLLOWING or instrument.instrument_id not in change.instruments:
        return False
    return change.stage < FOLLOWING or instrument.instrument_id not in islice(change.instruments, change.place)


def _unsettled(machine: Machine) -> dict[str, None]:
    """Return the ids of the accounts that a running settlement has yet to mark. Until then, their margins may be those
    of an instrument's terms before its schedule changed them.
    """
    running = machine.settlements.running
    waiting = [] if running is None else running.accounts[running.account_cursor + (running.marked is not None) :]
    return dict.fromkeys(account.account_id for account in waiting)


def check_reservations(machine: Machine) -> None:
    """Check that frozen funds and lots equal the reservations of the live orders."""
    fee: dict[str, int] = {}
    alive: dict[str, int] = {}
    lots: dict[tuple[str, str, int], tuple[int, int, int]] = {}
    unsettled = _unsettled(machine)
    for order in machine.orders.values():
        account_id = order.account.account_id
        if not order.alive:
            held = (order.frozen_margin, order.frozen_fee, order.frozen_his, order.frozen_today)
            if held != (0, 0, 0, 0):
                raise InvariantError(f"finished order {order.order_id} still reserves funds or lots: {held}")
            continue
        instrument = order.instrument
        if order.offset != OPEN and order.frozen_his + order.frozen_today != order.left:
            raise InvariantError(f"order {order.order_id}: its reserved lots differ from its unfilled lots")
        expected = clearing.reservation(order)
        outdated = instrument.schedule is not None and account_id in unsettled
        outdated = outdated or _is_changing(machine, instrument)
        if not ((order.frozen_margin, order.frozen_fee) == expected or outdated):
            raise InvariantError(f"order {order.order_id}: the reserved (margin, fee) should be {expected}")
        if order.level is None:
            raise InvariantError(f"live order {order.order_id} is not in an order book")
        fee[account_id] = fee.get(account_id, 0) + order.frozen_fee
        alive[account_id] = alive.get(account_id, 0) + 1
        key = (account_id, instrument.instrument_id, order.side.direction)
        opening, history_lots, today_lots = lots.get(key, (0, 0, 0))
        opening += order.left if order.offset == OPEN else 0
        lots[key] = (opening, history_lots + order.frozen_his, today_lots + order.frozen_today)
    for account in machine.accounts.values():
        name = account.account_id
        reserved = reserved_margin(account)
        _require(
            account.frozen_margin == reserved,
            f"{name}: frozen margin {account.frozen_margin} differs from the {reserved} that its orders need",
        )
        _require(
            account.frozen_fee == fee.get(name, 0),
            f"{name}: frozen fee {account.frozen_fee} differs from the sum over its orders",
        )
        _require(
            len(account.live) == alive.get(name, 0),
            f"{name} lists {len(account.live)} live orders, but the matching engine has a different number",
        )
        held_orders = len(account.live) + len(account.finished)
        _require(
            len(account.orders) == held_orders,
            f"{name} has {len(account.orders)} orders, but its live and finished orders add up to {held_orders}",
        )
        kept = all(machine.orders.get(order_id) is order for order_id, order in account.orders.items())
        _require(kept, f"{name} has an order that is unknown to the matching engine")
        for instrument_id, position in account.positions.items():
            for side in (position.long, position.short):
                held_lots = (side.opening, side.frozen_his, side.frozen_today)
                expected_lots = lots.get((name, instrument_id, side.direction), (0, 0, 0))
                _require(
                    held_lots == expected_lots,
                    f"{name} {instrument_id}: {held_lots} lots are reserved, but its orders need {expected_lots}",
                )


def check_book(machine: Machine, instrument: Instrument) -> None:
    """Check that each book is sorted, has no empty levels, and that its totals match its orders."""
    name = instrument.instrument_id
    for side in instrument.book_sides():
        _require(
            side.keys == sorted(side.levels), f"{name}: the book's sorted price list does not match its price levels"
        )
        for key, level in side.levels.items():
            _require(
                key == side.direction * level.price_ticks, f"{name}: a price level is stored under the wrong price"
            )
            volume = count = 0
            order = level.head
            while order is not None:
                if not (order.level is level and order.alive and order.left > 0):
                    raise InvariantError(f"{name}: the book contains a finished or wrongly linked order")
                known = order.order_id < 0 or machine.orders.get(order.order_id) is order
                if not known:
                    raise InvariantError(
                        f"{name}: order {order.order_id} is in the book, but unknown to the matching engine"
                    )
                if order.price_ticks != level.price_ticks:
                    raise InvariantError(f"{name}: order {order.order_id} rests at the wrong price level")
                volume += order.left
                count += 1
                if order.after is None and level.tail is not order:
                    raise InvariantError(f"{name}: a price level's tail pointer is not its last order")
                order = order.after
            _require(count > 0, f"{name}: price level {level.price_ticks} is in the book, but has no orders")
            at_limit = level.price_ticks in (instrument.lower_limit_ticks, instrument.upper_limit_ticks)
            if at_limit and limit_priority.applies(instrument):
                _check_priority(level.head, name)
            _require(
                (volume, count) == (level.volume, level.count),
                f"{name}: the totals of price level {level.price_ticks} do not match its orders",
            )
        levels = side.levels.values()
        sums = sum(level.volume for level in levels), sum(level.count for level in levels)
        _require(sums == (side.volume, side.count), f"{name}: the totals of a book side do not match its price levels")
        if side.owners is not None:
            _check_owners(side, side.owners, name)


def _check_priority(order: Order | None, name: str) -> None:
    """Check that closing orders are queued ahead of all other orders at the daily price limits, where the rules give
    them priority.
    """
    while order is not None and order.after is not None:
        _require(
            limit_priority.has_priority(order) or not limit_priority.has_priority(order.after),
            f"{name}: a closing order with priority is queued behind an ordinary order at a price limit",
        )
        order = order.after


def _check_owners(side: Side, owners: OwnerIndex, name: str) -> None:
    """Check that a book side's per-user order index matches the orders on that side."""
    found: dict[str, list[Order]] = {}
    for order in sorted(side.orders(), key=lambda order: order.direction * order.price_ticks):
        found.setdefault(order.account.user.user_id, []).append(order)
    _require(
        sorted(owners.users) == sorted(found),
        f"{name}: the per-user order index does not list the same users as the book",
    )
    for user_id, own in owners.users.items():
        kept = [order for key in own.keys for order in own.levels[key].values()]
        _require(kept == found[user_id], f"{name}: the order index of user {user_id} does not match the book")
        forced = sorted(order.order_id for order in kept if order.source == OrderSource.LIQUIDATION)
        _require(
            sorted(own.forced) == forced,
            f"{name}: the index of liquidation orders of user {user_id} does not match the book",
        )


def check_resting(instrument: Instrument) -> None:
    """Check that every resting order is allowed to rest and that no user's orders cross in the shared book.

    Price limits are checked only during continuous trading, because settlement moves them before it cancels orders.
    A price bound can keep one user's orders apart although their limits cross.
    """
    continuous = instrument.phase == Phase.CONTINUOUS
    may_cross = instrument.played is not None and instrument.rules.bounds_prices
    lowest: dict[str, int] = {}  # lowest ask of each user
    bids, asks, *private = instrument.book_sides()
    for side in (asks, bids, *private):
        for order in side.orders():
            where = f"order {order.order_id} in {instrument.instrument_id}"
            condition, price = order.time_condition, order.price_ticks
            if not (order.price_type != PriceType.MARKET and condition != TimeCondition.IOC):
                raise InvariantError(f"{where} rests in the book, although it is a market or IOC order")
            if continuous:
                if condition == TimeCondition.GFA:
                    raise InvariantError(f"{where} is good for the auction only, but still rests after it")
                inside = instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks
                if not inside:
                    raise InvariantError(f"{where}: {price} ticks is outside the price limits")
            user_id = order.account.user.user_id
            if side is asks and not may_cross:
                lowest[user_id] = min(price, lowest.get(user_id, price))
            # In auctions, the market account's orders may cross.
            elif side is bids and price >= lowest.get(user_id, price + 1) and (continuous or order.order_id > 0):
                raise InvariantError(f"{where} crosses an ask of the same user at {lowest[user_id]}")


def check_played(instrument: Instrument) -> None:
    """Check that the orders recorded for the replayed or simulated market match its orders in the book, in the same
    sequence, and that a private book has only its entrant's orders.
    """
    played = instrument.played
    for side in (instrument.book.bids, instrument.book.asks):
        edge_key = BEYOND_KEYS
        if played is not None and played.high_ticks:
            edge = played.high_ticks + BOUND_TICKS if side.direction > 0 else played.low_ticks - BOUND_TICKS
            edge_key = side.direction * min(max(edge, instrument.lower_limit_ticks), instrument.upper_limit_ticks)
        _require(side.edge_key == edge_key, f"{instrument.instrument_id}: the book's price bound is out of date")
        found: dict[int, list[Order]] = {}
        for order in side.orders():
            if order.order_id < 0:
                found.setdefault(side.direction * order.price_ticks, []).append(order)
        kept = {} if played is None else played.side(side.direction).queues
        _require(
            found == kept,
            f"{instrument.instrument_id}: the recorded or simulated market's order lists differ from the book",
        )
    for account_id, own in () if played is None else played.private.items():
        for order in (*own.orders.bids.orders(), *own.orders.asks.orders()):
            if order.account.account_id != account_id or order.account.entrant is None:
                raise InvariantError(f"order {order.order_id} does not belong in the private book of {account_id}")


def reserved_margin(account: Account) -> int:
    """Return the margin that an account's live orders must reserve."""
    ordered: dict[str, list[int]] = {}
    for order in account.live.values():
        ordered.setdefault(order.position.product.name, [0, 0])[order.direction < 0] += order.frozen_margin
    total = 0
    for name, (long, short) in ordered.items():
        product = account.products[name]
        if product.nets_orders:
            total += max(product.long + long, product.short + short) - max(product.long, product.short)
        else:
            total += long + short
    return total


def _check_lots(side: PositionSide, tracks_lots: bool, where: str) -> None:
    for queue, held in (
        (side.today_lots, (side.today, side.today_cost)),
        (side.his_lots, (side.his, side.his_open_cost)),
    ):
        listed = sum(lot.volume for lot in queue), sum(lot.cost for lot in queue)
        _require(
            listed == (held if tracks_lots else (0, 0)), f"{where}: lists the (lots, cost) {listed}, but holds {held}"
        )
        valid = len(queue) <= POSITION_LOTS_MAX and all(0 < lot.volume <= lot.cost for lot in queue)
        _require(valid, f"{where}: lists too many lots, or one without volume or cost")


def check_session(machine: Machine, instrument: Instrument) -> None:
    """Check an instrument's trading phase and indicative auction price, and that its book is crossed only during a call
    auction.
    """
    name, book, phase = instrument.instrument_id, instrument.book, instrument.phase
    calendar = machine.calendars.get(instrument.terms.calendar)
    follows = calendar is not None and calendar.following
    follows = follows or (machine.switch.is_turning and instrument.ending == TimeCondition.GFS)
    if machine.rules.auction_matches_max < phase_changes.ALL and phase == Phase.AUCTION_MATCH:
        follows = follows or phase_changes.unfinished(instrument)
    in_phase = phase == sessions.effective_phase(machine, instrument)
    _require(
        in_phase or follows, f"{name} is in phase {Phase(phase).name}, which does not match its status and calendar"
    )
    tracked = name in machine.changing_phase
    _require(tracked == phase_changes.unfinished(instrument), f"{name} is wrongly listed or missing in changing_phase")
    if phase_changes.unfinished(instrument):
        takes_orders = phase in (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL, Phase.CONTINUOUS)
        _require(follows and not takes_orders, f"{name}: its change to {Phase(phase).name} was left unfinished")
    shown = (instrument.auction_price_ticks, instrument.auction_volume, instrument.auction_surplus)
    matches = (0, 0, 0)
    if Phase.AUCTION_ORDER <= phase <= Phase.AUCTION_NO_CANCEL:
        matches = auction.matches_at(instrument)
    _require(
        shown == matches, f"{name}: the published auction result is {shown}, but the auction would match {matches}"
    )
    bid, ask = book.best(1), book.best(-1)
    if bid is not None and ask is not None and bid.price_ticks >= ask.price_ticks:
        halted = phase in (Phase.CLOSED, Phase.PRE_OPEN, Phase.BREAK)  # an interrupted auction
        in_auction = matches != (0, 0, 0) or instrument.matching_ticks > 0
        if phase == Phase.AUCTION_MATCH and instrument.rules.reopens_at_market:  # it may wait for a live feed's result
            in_auction = in_auction or instrument.played is not None
        _require(
            halted or in_auction,
            f"{name}: the book is crossed outside an auction: bid {bid.price_ticks} >= ask {ask.price_ticks}",
        )


def check_positions(machine: Machine) -> None:
    """Check that longs, shorts and open interest agree, and that lots, margins and notional values are valid.

    During settlement, an expired instrument's positions end account by account, so each side only has to be within the
    open interest.
    """
    longs: dict[str, int] = {}
    shorts: dict[str, int] = {}
    unsettled = _unsettled(machine)
    for account in machine.accounts.values():
        products: dict[str, list[int]] = {}
        for instrument_id, position in account.positions.items():
            instrument = position.instrument
            longs[instrument_id] = longs.get(instrument_id, 0) + position.long.volume
            shorts[instrument_id] = shorts.get(instrument_id, 0) + position.short.volume
            for side in (position.long, position.short):
                where = f"{account.account_id} {instrument_id} {side.direction:+d}"
                buckets_hold = 0 <= side.frozen_today <= side.today and 0 <= side.frozen_his <= side.his
                _require(
                    buckets_hold and side.opening >= 0,
                    f"{where}: the position's reserved lots are negative or exceed the lots held",
                )
                charge = instrument.margin_long if side.direction > 0 else instrument.margin_short
                margin = charge.of(side.today_cost + side.his_cost, side.volume)
                is_unsettled = instrument.schedule is not None and account.account_id in unsettled
                if is_unsettled or _is_changing(machine, instrument):
                    margin = side.margin
                _require(side.margin == margin, f"{where}: the position's margin is {side.margin}, expected {margin}")
                notional = (side.volume + side.opening) * instrument.upper_limit_ticks * instrument.tick_value
                _require(
                    notional <= NOTIONAL_UNITS_MAX,
                    f"{where}: the position is worth {notional} units at the upper price limit, above the maximum",
                )
                _check_lots(side, machine.rules.tracks_lots, where)
                if side.volume == 0:
                    _require(
                        side.today_cost == side.his_cost == side.his_open_cost == 0,
                        f"{where}: the position has no lots, but its cost is not zero",
                    )
            group = position.product.name
            is_unused = account.closed and position.empty  # a settlement may skip that account, which cannot trade
            _require(
                group == instrument.margin_group or account.account_id in unsettled or is_unused,
                f"{account.account_id} {instrument_id} is in the margin group {group}, not {instrument.margin_group}",
            )
            sums = products.setdefault(group, [0, 0])
            sums[0] += position.long.margin
            sums[1] += position.short.margin
        total = 0
        for key, (long, short) in products.items():
            rule = account.products[key].rule
            total += long + short if rule == MarginRule.SUM else max(long, short)
        _require(
            account.margin == total,
            f"{account.account_id}: the account's margin is {account.margin}, but its positions need {total}",
        )
        _require(
            account.products.keys() == products.keys(),
            f"{account.account_id}: the margin groups {list(account.products)} do not match the account's positions",
        )
    settling = machine.settlements.running is not None
    for instrument in machine.instruments.values():
        long, short = longs.get(instrument.instrument_id, 0), shorts.get(instrument.instrument_id, 0)
        played = instrument.played
        if played is not None:
            long += played.open_interest + max(played.net, 0)
            short += played.open_interest + max(-played.net, 0)
        ending = settling and instrument.status == InstrumentStatus.EXPIRED
        _require(
            max(long, short) <= instrument.open_interest if ending else long == short == instrument.open_interest,
            f"{instrument.instrument_id}: {long} long and {short} short lots "
            f"do not match open interest {instrument.open_interest}",
        )


def check_conditionals(machine: Machine) -> None:
    """Check that each pending conditional order is in exactly one queue, and that its instrument's trades are monitored
    for triggers.
    """
    triggers = machine.triggers
    waiting: dict[int, str] = {}  # conditional id -> instrument id
    for name, watch in triggers.watches.items():
        _require(not watch.empty, f"{name}: an empty queue of conditional orders was not removed")
        for side in (watch.above, watch.below):
            _require(
                side.keys == sorted(side.levels),
                f"{name}: the sorted trigger prices do not match the queued conditional orders",
            )
            for key, level in side.levels.items():
                for number, conditional in level.items():
                    _require(
                        conditional.key == key and not conditional.reached,
                        f"conditional order {number} has already triggered or waits at the wrong price",
                    )
                    _require(number not in waiting, f"conditional order {number} is queued twice")
                    waiting[number] = name
    retrying = {number: triggers.conditionals[number] for number, _ in triggers.retries.items()}
    in_book = {number: one for number, one in triggers.conditionals.items() if one.queued_order_id}
    for number, one in in_book.items():
        _require(
            one.queued_order_id in one.account.live, f"conditional order {number} waits for an order that has ended"
        )
    for queue in (triggers.fired, *triggers.halted.values(), *triggers.starved.values(), retrying, in_book):
        for number, conditional in queue.items():
            _require(
                conditional.reached and number not in waiting,
                f"conditional order {number} is wrongly in the queue of triggered orders",
            )
            waiting[number] = conditional.instrument.instrument_id
    ended = 0
    expiries = dict(triggers.expiries.items())
    for number, conditional in triggers.conditionals.items():
        kept = conditional.account.conditionals.get(number) is conditional
        _require(kept, f"conditional order {number} is missing from its account")
        if conditional.state == ConditionalState.PENDING:
            name = conditional.instrument.instrument_id
            _require(
                waiting.pop(number, "") == ("" if conditional.dormant else name),
                f"conditional order {number} is not in the expected queue",
            )
            until = conditional.valid_until_ns
            _require(
                expiries.pop(number, 0) == (until + 1 if until else 0),
                f"conditional order {number} has the wrong expiry timer",
            )
        else:
            ended += 1
    _require(
        not waiting and not expiries,
        f"ended conditional orders are still queued ({list(waiting)}) or have timers ({list(expiries)})",
    )
    _require(
        triggers.ended_count == ended,
        f"there are {ended} ended conditional orders, but the counter says {triggers.ended_count}",
    )
    for name, instrument in machine.instruments.items():
        watched = name in triggers.watches or name in triggers.halted or name in machine.liquidations.watched
        _require(
            instrument.watched == (watched or name in triggers.legs),
            f"{name}: the flag for checking trades for triggers is wrongly {instrument.watched}",
        )
    _check_brackets(machine)


def _check_brackets(machine: Machine) -> None:
    """Check that a bracket's pending stop loss and take profit have the same volume, and that it does not exceed the
    position.
    """
    triggers = machine.triggers
    pending = [
        one for one in triggers.conditionals.values() if one.follows_position and one.state == ConditionalState.PENDING
    ]
    indexed = sum(len(legs) for accounts in triggers.legs.values() for legs in accounts.values())
    _require(
        indexed == len(pending),
        f"{len(pending)} stop loss and take profit orders are pending, but {indexed} are indexed",
    )
    lots: dict[int, int] = {}  # by bracket
    for leg in pending:
        account, name, number = leg.account, leg.instrument.instrument_id, leg.conditional_id
        _require(
            leg in triggers.legs_of(name, account.account_id),
            f"stop loss or take profit {number} is missing from the index",
        )
        if not leg.bracket_id:
            continue
        _require(
            lots.setdefault(leg.bracket_id, leg.volume) == leg.volume,
            f"order {number}: a bracket's stop loss and take profit have different volumes",
        )
        _require(
            leg.volume > 0 or leg.entry_order_id in account.live,
            f"stop loss or take profit {number} protects no lots and has no live entry order",
        )
        position = account.positions.get(name)
        held = 0 if position is None else position.side(-leg.direction).volume
        expiring = machine.settlements.running is not None or leg.instrument in triggers.ending
        _require(
            leg.volume <= held or expiring,
            f"stop loss or take profit {number} protects {leg.volume} lots, but only {held} are held",
        )


def check_liquidations(machine: Machine) -> None:
    """Check that liquidation orders and the accounts' `liquidating` flags match the forced liquidations in progress."""
    liquidations = machine.liquidations
    working: dict[int, str] = {}
    watched: dict[str, int] = {}
    for account_id, liquidation in liquidations.running.items():
        account = machine.accounts[account_id]
        _require(
            liquidation.account is account and account.liquidating,
            f"{account_id} is being liquidated, but is not marked as such",
        )
        for number, order in liquidation.working.items():
            working[number] = account_id
            name = order.instrument.instrument_id
            watched[name] = watched.get(name, 0) + 1
    for account in machine.accounts.values():
        running = account.account_id in liquidations.running
        _require(
            account.liquidating == running,
            f"{account.account_id}: the account's `liquidating` flag is wrongly {account.liquidating}",
        )
        for number, order in account.live.items():
            forced = order.source == OrderSource.LIQUIDATION
            _require(
                not forced or number in working, f"liquidation order {number} does not belong to a running liquidation"
            )
    _require(
        list(liquidations.orders) == sorted(working),
        "the index of liquidation orders does not match the running liquidations",
    )
    _require(
        liquidations.watched == watched,
        f"liquidation orders per instrument are {watched}, but the counters say {liquidations.watched}",
    )
    scheduled = [account_id for account_id, _ in liquidations.agenda.items()]
    for accounts in (*liquidations.waiting.values(), *liquidations.unmatched.values()):
        scheduled += accounts
    unexpected = [account_id for account_id in scheduled if account_id not in liquidations.running]
    _require(not unexpected, f"liquidation steps are pending for accounts that are not being liquidated: {unexpected}")


def check_contests(machine: Machine) -> None:
    """Check that every contest account belongs to one entrant or has been removed from its contest, that it received
    only its starting capital and adjustments, and that its debt does not count against its owner.
    """
    contests = machine.contests
    expected = dict(contests.retired)
    for contest in contests.by_id.values():
        finished = contest.round - (contest.status != Status.FINISHED)
        _require(
            len(contest.results) == len(contest.finished_ns) == finished,
            f"contest {contest.name}: the number of stored results differs from the finished rounds",
        )
        for user_id, entrant in contest.entrants.items():
            account, name = entrant.account, entrant.account.account_id
            _require(name not in expected, f"account {name} is in two contests, or is in one although it was removed")
            expected[name] = account
            _require(
                account.entrant is entrant and entrant.contest is contest,
                f"account {name} is linked to the wrong contest entrant",
            )
            _require(
                account.user.user_id == user_id and not account.closed,
                f"contest account {name} is closed or does not belong to its entrant",
            )
            fixed = entrant.adjustments > 0 or (account.deposit in (0, contest.capital_units) and not account.withdraw)
            _require(fixed or contest.status == Status.FINISHED, f"contest account {name} had a deposit or withdrawal")
            unused = not account.live and not account.positions
            _require(
                unused or contest.status != Status.PENDING,
                f"account {name} has orders or positions before its contest has started",
            )
    found = {name: account for name, account in machine.accounts.items() if account.entrant is not None}
    _require(found == expected, f"contest accounts are {sorted(found)}, expected {sorted(expected)}")
    _require(
        all(name in found for name in contests.cleanup),
        "an account that is not in a contest is queued for contest cleanup",
    )
    for user_id, user in machine.users.items():
        debt = sum(account.debt for account in user.accounts.values() if account.entrant is None)
        _require(user.debt == debt, f"{user_id} owes {debt}, but the debt is stored as {user.debt}")


def check_presence(machine: Machine) -> None:
    """Check that every session with a running grace period has cancel on disconnect enabled, and that the per-user
    session counts are correct.
    """
    presence = machine.presence
    counts = dict.fromkeys(machine.users, 0)
    for armed in presence.armed.values():
        counts[armed.user.user_id] += 1
    for user_id, user in machine.users.items():
        _require(
            user.armed_sessions == counts[user_id],
            f"{user_id} has {counts[user_id]} cancel-on-disconnect sessions, but the counter differs",
        )
    for key in dict(presence.agenda.items()):
        _require(
            key in presence.armed, f"session {key} has a grace period running, but cancel on disconnect is not enabled"
        )


def check_ids(machine: Machine) -> None:
    """Check the total count of idempotency keys, and the ranking of users by key count that eviction relies on."""
    ids, users = machine.ids, machine.users
    total = sum(user.requests.total for user in users.values())
    _require(ids.total == total, f"{total} request ids are stored, but the counter says {ids.total}")
    lengths = {
        user_id: user.requests.total.bit_length()
        for user_id, user in users.items()
        if user.requests.total and machine.rules.shares_ids and user_id not in ids.spared
    }
    classed = {user_id: length for length, members in ids.keepers.classes.items() for user_id in members}
    counted = {user_id: count.bit_length() for user_id, count in ids.keepers.counts.items()}
    _require(
        classed == counted == lengths, f"the ranking of users by request id count is {classed}, expected {lengths}"
    )


def check_shares(machine: Machine) -> None:
    """Check each user's quota counters, and the rankings of users by usage, against the actual state."""
    former = machine.former
    left = [account for account in machine.accounts.values() if account.closed and account.account_id in former.closing]
    _require(len(left) == len(former.closing), "an open or evicted account is listed as recently closed")
    kept: dict[str, list[int]] = {}
    for user_id, user in machine.users.items():
        accounts = user.accounts.values()
        live = sum(len(account.live) for account in accounts)
        waiting = sum(account.pending_conditionals() for account in accounts)
        ids = len(user.requests) + sum(len(one.client_orders) + len(one.requests) for one in accounts)
        _require(user.live_orders == live, f"{user_id} has {live} live orders, but the counter says {user.live_orders}")
        _require(
            user.waiting_conditionals == waiting,
            f"{user_id} has {waiting} pending conditional orders, but the counter differs",
        )
        _require(
            user.requests.total == ids, f"{user_id} has {ids} request ids, but the counter says {user.requests.total}"
        )
        closed = [account for account in accounts if account.closed and account.account_id not in former.closing]
        finished = sum(len(account.finished) for account in accounts)
        kept[user_id] = [finished, sum(len(account.ended_conditionals) for account in accounts), len(closed)]
    if not machine.rules.fair_shares:
        return
    _require(
        former.count == sum(counts[2] for counts in kept.values()),
        f"wrong count of closed accounts that no longer use a quota: {former.count}",
    )
    for index, ranking in enumerate((machine.matcher.keepers, machine.triggers.keepers, former.keepers)):
        counts = {user_id: counts[index] for user_id, counts in kept.items() if counts[index]}
        _require(
            ranking.counts == counts, f"finished records per user are {counts}, but the counters say {ranking.counts}"
        )
        classed = {user_id: length for length, users in ranking.classes.items() for user_id in users}
        lengths = {user_id: count.bit_length() for user_id, count in counts.items()}
        _require(classed == lengths, f"the ranking of users by usage is {classed}, expected {lengths}")
