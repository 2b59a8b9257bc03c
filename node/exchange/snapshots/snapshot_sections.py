"""Snapshot sections: one per collection in the state, in dependency order.

A section defines its columns, how to read its rows from a machine, and how to load a row into a fresh one. Earlier
sections are loaded first, so a row refers to other objects by key. The order of dicts and queues is preserved because
it affects results: the order in which conditional orders trigger, holders are assessed and orders match. Any attribute
that can exceed a few kilobytes gets its own rows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.risk_monitor import Alert
from node.exchange.identity.credentials import ApiKey, Login, LoginSource
from node.exchange.snapshots.rows import (
    admin,
    contracts,
    execution,
    funds,
    identity,
    levels,
    limits,
    markets,
    stops,
    trading_day,
)
from node.exchange.snapshots.rows.levels import RULES
from node.exchange.snapshots.rows.section import (
    TEXTS_BLOCK,
    Section,
    accounts_by_id,
    agenda,
    collection,
    collection_of_each,
    single,
)
from node.exchange.snapshots.snapshot_layouts import (
    ACCOUNT,
    ACCOUNT_RULES,
    ANNOUNCED,
    ANNOUNCEMENT,
    ARMED,
    CALENDAR,
    CHANGE,
    CONDITIONAL,
    CONTEST,
    CONTESTS,
    ENTRANT,
    EQUITY_CURVE,
    FACTOR,
    FORMER,
    FUND,
    GENERATOR,
    IMPORTED,
    INSTRUMENT,
    KEY,
    KEY_SEQUENCE,
    LIQUIDATION,
    LIQUIDATIONS,
    LOGIN,
    MARKET,
    MATCHER,
    MONITOR,
    ORDER,
    PLACE,
    PLAYBACK,
    PLAYED,
    POSITION,
    POSITION_SIDE,
    PRODUCT_MARGIN,
    RUNNING,
    STATE,
    SWITCH,
    TRIGGERS,
    USER,
    VENUE,
)

if TYPE_CHECKING:
    pass

SECTIONS: Final = (
    Section(
        RULES, ("level", "release"), levels.rules_rows, levels.load_rules
    ),  # first: it decides how the others are read
    single("state", STATE, lambda machine: machine),
    Section("risk", RiskParameters.__struct_fields__, execution.risk_rows, execution.load_risk),
    single("fund", FUND, lambda machine: machine.fund),
    Section("users", USER.stored, identity.user_rows, identity.load_user),
    identity.users_by("usernames", "username", lambda machine: machine.usernames),
    identity.users_by("contacts", "contact", lambda machine: machine.contacts),
    limits.requests_of_each("user_requests", "user_id", lambda machine: machine.users, lambda user: user.requests),
    Section(
        "calendars", ("day", "night", "holidays", *CALENDAR.stored), contracts.calendar_rows, contracts.load_calendar
    ),
    Section("venues", VENUE.stored, contracts.venue_rows, contracts.load_venue),
    collection_of_each(
        "margin_rules",
        ("venue", "rules"),
        lambda machine: machine.venues,
        lambda venue: venue.margin_rules.items(),
        lambda _, venue, rules: venue.margin_rules.update(rules),
    ),
    Section(
        "instruments", ("venue", "terms", *INSTRUMENT.stored), contracts.instrument_rows, contracts.load_instrument
    ),
    Section("schedules", ("instrument_id", "schedule"), contracts.schedule_rows, contracts.load_schedule),
    Section("rolls", ("venue", "product", "trading_day", "instrument_id"), contracts.roll_rows, contracts.load_roll),
    Section("product_changes", ("venue", "product", "changes"), contracts.product_rows, contracts.load_product),
    Section(
        "imports",
        ("instrument_id", "periods", "ticks_until", *IMPORTED.stored, "removals"),
        contracts.import_rows,
        contracts.load_import,
    ),
    Section("codes", ("code", "instrument_id"), contracts.code_rows, contracts.load_code),
    Section("accounts", ("user_id", *ACCOUNT.stored), funds.account_rows, funds.load_account),
    collection_of_each(
        "ownership",
        ("user_id", "account_ids"),
        lambda machine: machine.users,
        lambda user: user.accounts,
        lambda machine, user, ids: user.accounts.update(accounts_by_id(machine, ids)),
    ),
    collection_of_each(
        "position_limits",
        ("account_id", "lots"),
        lambda machine: machine.accounts,
        lambda account: account.position_limits.items(),
        lambda _, account, lots: account.position_limits.update(lots),
    ),
    Section("account_rules", ("account_id", *ACCOUNT_RULES.stored), funds.rules_rows, funds.load_rules),
    collection_of_each(
        "statements",
        ("account_id", "statements"),
        lambda machine: machine.accounts,
        lambda account: account.statements,
        lambda _, account, block: account.statements.extend(block),
        TEXTS_BLOCK,
    ),
    collection_of_each(
        "flows",
        ("account_id", "flows"),
        lambda machine: machine.accounts,
        lambda account: account.flows,
        lambda _, account, block: account.flows.extend(block),
        TEXTS_BLOCK,
    ),
    limits.requests_of_each(
        "account_requests", "account_id", lambda machine: machine.accounts, lambda account: account.requests
    ),
    limits.requests_of_each(
        "client_orders", "account_id", lambda machine: machine.accounts, lambda account: account.client_orders
    ),
    Section(
        "key_sequences",
        ("account_id", "of_orders", "session", "newest_results", *KEY_SEQUENCE.stored),
        limits.key_sequence_rows,
        limits.load_key_sequence,
    ),
    Section(
        "packed_results",
        ("account_id", "of_orders", "session", "block"),
        limits.packed_result_rows,
        limits.load_packed_results,
    ),
    Section("products", ("account_id", "product", *PRODUCT_MARGIN.stored), funds.product_rows, funds.load_product),
    Section(
        "positions",
        ("account_id", "instrument_id", "product", *POSITION_SIDE.stored, *POSITION_SIDE.stored, *POSITION.stored),
        funds.position_rows,
        funds.load_position,
    ),
    Section("lots", ("account_id", "instrument_id", "side", "today", "history"), funds.lot_rows, funds.load_lots),
    collection_of_each(
        "holders",
        ("instrument_id", "account_ids"),
        lambda machine: machine.instruments,
        lambda instrument: instrument.holders,
        lambda machine, instrument, ids: instrument.holders.update(accounts_by_id(machine, ids)),
    ),
    Section(
        "orders", ("account_id", "instrument_id", "side", *ORDER.stored), execution.order_rows, execution.load_order
    ),
    collection_of_each(
        "finished",
        ("account_id", "order_ids"),
        lambda machine: machine.accounts,
        lambda account: (order.order_id for order in account.finished),
        execution.add_finished,
    ),
    single("market", MARKET, lambda machine: machine.market),
    Section("playback", PLAYBACK.stored, markets.playback_rows, markets.load_playback),
    Section(
        "played",
        ("instrument_id", "taken_bids", "taken_asks", *PLAYED.stored),
        markets.played_rows,
        markets.load_played,
    ),
    collection_of_each(
        "market_orders",
        ("instrument_id", "orders"),
        lambda machine: machine.instruments,
        lambda instrument: (
            (one.order_id, one.direction, one.price_ticks, one.left, one.insert_ns)
            for one in markets.market_orders(instrument)
        ),
        markets.add_market_orders,
    ),
    single("generator", GENERATOR, lambda machine: machine.generator),
    collection(
        "generator_profiles",
        "products",
        lambda machine: machine.generator.profiles.items(),
        lambda machine, pairs: machine.generator.profiles.update(pairs),
    ),
    collection(
        "scenarios",
        "products",
        lambda machine: machine.generator.scenarios.items(),
        lambda machine, pairs: machine.generator.scenarios.update(pairs),
    ),
    collection_of_each(
        "queues",
        ("instrument_id", "order_ids"),
        lambda machine: machine.instruments,
        lambda instrument: execution.queued(instrument.book),
        execution.enter_queued,
    ),
    Section(
        "private_books",
        ("instrument_id", "account_id", "taken_bids", "taken_asks", "order_ids"),
        execution.private_book_rows,
        execution.load_private_book,
    ),
    Section("lots_ahead", ("instrument_id", "order_id", "lots"), markets.lots_ahead_rows, markets.load_lots_ahead),
    single("matcher", MATCHER, lambda machine: machine.matcher),
    Section(
        "conditionals",
        ("account_id", "instrument_id", *CONDITIONAL.stored),
        stops.conditional_rows,
        stops.load_conditional,
    ),
    collection_of_each(
        "owned_conditionals",
        ("account_id", "ids"),
        lambda machine: machine.accounts,
        lambda account: account.conditionals,
        stops.own_conditionals,
    ),
    single("triggers", TRIGGERS, lambda machine: machine.triggers),
    Section("watches", ("instrument_id", "conditional_ids"), stops.watch_rows, stops.load_watch),
    collection(
        "fired",
        "conditional_ids",
        lambda machine: machine.triggers.fired,
        lambda machine, ids: machine.triggers.fired.update(stops.conditionals_by_id(machine, ids)),
    ),
    Section("halted", ("instrument_id", "conditional_ids"), stops.halted_rows, stops.load_halted),
    Section("starved", ("instrument_id", "direction", "conditional_ids"), stops.starved_rows, stops.load_starved),
    agenda("stop_retries", lambda machine: machine.triggers.retries),
    agenda("expiries", lambda machine: machine.triggers.expiries),
    collection(
        "ending",
        "instrument_ids",
        lambda machine: (instrument.instrument_id for instrument in machine.triggers.ending),
        lambda machine, ids: machine.triggers.ending.extend(machine.instruments[name] for name in ids),
    ),
    single("monitor", MONITOR, lambda machine: machine.monitor),
    collection(
        "stirred",
        "instrument_ids",
        lambda machine: (instrument.instrument_id for instrument in machine.monitor.instruments),
        lambda machine, ids: machine.monitor.instruments.extend(machine.instruments[name] for name in ids),
    ),
    collection(
        "walked",
        "account_ids",
        lambda machine: (account.account_id for account in machine.monitor.holders),
        lambda machine, ids: machine.monitor.holders.extend(machine.accounts[name] for name in ids),
    ),
    collection(
        "touched",
        "account_ids",
        lambda machine: machine.monitor.touched,
        lambda machine, ids: machine.monitor.touched.update(accounts_by_id(machine, ids)),
    ),
    agenda("deferred", lambda machine: machine.monitor.deferred),
    Section("announced", ("account_id", *ANNOUNCED.stored), funds.announced_rows, funds.load_announced),
    Section("alerts", Alert.__struct_fields__, funds.alert_rows, funds.load_alert),
    single("liquidations", LIQUIDATIONS, lambda machine: machine.liquidations),
    Section("liquidating", ("account_id", *LIQUIDATION.stored), funds.liquidating_rows, funds.load_liquidating),
    Section("liquidated", ("account_id", *LIQUIDATION.stored), funds.liquidated_rows, funds.load_liquidated),
    collection_of_each(
        "liquidating_orders",
        ("account_id", "order_ids"),
        lambda machine: machine.liquidations.running,
        lambda liquidation: liquidation.order_ids,
        lambda _, liquidation, ids: liquidation.order_ids.extend(ids),
    ),
    Section("liquidated_orders", ("position", "order_ids"), funds.liquidated_order_rows, funds.load_liquidated_orders),
    Section("working", ("account_id", "order_id", "left", "gone"), funds.working_rows, funds.load_working),
    agenda("steps_due", lambda machine: machine.liquidations.agenda),
    collection(
        "watched",
        "orders",
        lambda machine: machine.liquidations.watched.items(),
        lambda machine, counts: machine.liquidations.watched.update(counts),
    ),
    Section("waiting", ("instrument_id", "account_ids"), funds.waiting_rows, funds.load_waiting),
    Section("unmatched", ("instrument_id", "direction", "account_ids"), funds.unmatched_rows, funds.load_unmatched),
    Section("settlement", ("marked", *RUNNING.stored), trading_day.settlement_rows, trading_day.load_settlement),
    collection(
        "listed",
        "account_ids",
        lambda machine: machine.settlements.listed,
        lambda machine, ids: machine.settlements.listed.extend(ids),
    ),
    Section("settled_days", ("trading_day", "result"), trading_day.settled_day_rows, trading_day.load_settled_day),
    Section("change", CHANGE.stored, contracts.change_rows, contracts.load_change),
    contracts.of_change("changed_instruments", lambda change: change.instruments),
    contracts.of_change("corrected_accounts", lambda change: change.outcomes),
    single("switch", SWITCH, lambda machine: machine.switch),
    collection(
        "halted_accounts",
        "account_ids",
        lambda machine: machine.switch.accounts,
        lambda machine, ids: machine.switch.accounts.extend(ids),
    ),
    collection(
        "restored_freezes",
        "user_ids",
        lambda machine: machine.restored_freezes,
        lambda machine, ids: machine.restored_freezes.extend(ids),
    ),
    Section("announcements", ANNOUNCEMENT.stored, admin.announcement_rows, admin.load_announcement),
    single("contest_totals", CONTESTS, lambda machine: machine.contests),
    Section("contests", CONTEST.stored, admin.contest_rows, admin.load_contest),
    Section("contest_results", ("contest_id", "place", "standings"), admin.result_rows, admin.load_result),
    Section(
        "entrants",
        ("contest_id", "account_id", "partners", "days", *ENTRANT.stored),
        admin.entrant_rows,
        admin.load_entrant,
    ),
    Section("contest_tapes", ("contest_id", "instrument_id", "trades"), admin.tape_rows, admin.load_tape),
    Section("equity_curves", ("account_id", *EQUITY_CURVE.stored), admin.curve_rows, admin.load_curve),
    Section("equity_samples", ("account_id", "samples"), admin.sample_rows, admin.load_samples),
    Section("entrant_flows", ("account_id", "flows"), admin.flow_rows, admin.load_flows),
    collection("retired", "account_ids", lambda machine: machine.contests.retired, admin.load_retired),
    collection(
        "contest_cleanup",
        "account_ids",
        lambda machine: machine.contests.cleanup,
        lambda machine, ids: machine.contests.cleanup.update(accounts_by_id(machine, ids)),
    ),
    Section("armed", ("user_id", *ARMED.stored), identity.armed_rows, identity.load_armed),
    agenda("lapses", lambda machine: machine.presence.agenda),
    single("former", FORMER, lambda machine: machine.former),
    collection(
        "closing",
        "accounts",
        lambda machine: machine.former.closing.items(),
        lambda machine, pairs: machine.former.closing.update(pairs),
    ),
    Section("keepers", ("of", "length", "users"), limits.usage_ranking_rows, limits.load_usage_rankings),
    identity.of_users("places", PLACE, lambda: LoginSource(""), "name", lambda user: user.places),
    identity.of_users("logins", LOGIN, lambda: Login("", 0, "", ""), "login_id", lambda user: user.logins),
    identity.of_users("keys", KEY, lambda: ApiKey("", "", "", 0, 0), "key_id", lambda user: user.keys),
    Section("factors", ("user_id", *FACTOR.stored), identity.factor_rows, identity.load_factor),
    agenda("debtors", lambda machine: machine.fund.debtors),
    collection(
        "spared",
        "users",
        lambda machine: machine.ids.spared.items(),
        lambda machine, pairs: machine.ids.spared.update(pairs),
    ),
    collection(
        "active_logins",
        "login_ids",
        lambda machine: machine.active_logins,
        lambda machine, ids: machine.active_logins.update(dict.fromkeys(ids)),
    ),
    collection(
        "cashiers",
        "user_ids",
        lambda machine: machine.cashiers,
        lambda machine, ids: machine.cashiers.update(dict.fromkeys(ids)),
    ),
    limits.ADMINISTRATOR_KEYS,
)
