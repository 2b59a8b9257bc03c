"""The REST calls for traders."""

# mypy: disable-error-code="empty-body"

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from qaexchange import admin as o
from qaexchange import batch, multi_step
from qaexchange import changes as change_feed
from qaexchange import models as m
from qaexchange.bodies import contests as c
from qaexchange.bodies.admin import tables
from qaexchange.bodies.admin.playback import Playback
from qaexchange.bodies.nodes import Leader
from qaexchange.errors import (
    KEY_NOT_FOUND,
    LOGIN_NOT_FOUND,
)
from qaexchange.operation import get, post, steps, write
from qaexchange.retry import PASSWORD, QUESTION, SLOW_READ


class TradingCalls:
    """The calls for logins, accounts, orders, market data, history and the state of the cluster."""

    # Authentication

    register = steps(multi_step.register)
    login = steps(multi_step.login)
    relogin = steps(multi_step.relogin)
    logout = steps(multi_step.logout)
    change_password = steps(multi_step.change_password)

    @write("POST", "/api/auth/refresh")
    def refresh(self) -> m.Login:
        """Return a new access token. The old token stays valid until it expires."""

    @get("/api/auth/me")
    def me(self) -> m.User:
        """Return the logged-in user."""

    @get("/api/limits", part="limits")
    def limits(self) -> list[m.Limit]:
        """List the limits that apply to you, the effect of exceeding each one, and your current usage."""

    @get("/api/auth/sessions", part="sessions")
    def sessions(self) -> list[m.Session]:
        """List your login sessions, newest first."""

    @write("DELETE", "/api/auth/sessions/<session_id>", reached=LOGIN_NOT_FOUND)
    def revoke_session(self, session_id: str) -> m.Receipt | None:
        """Revoke all tokens of one session. Use `logout` to revoke every session.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    @write("POST", "/api/auth/forgot")
    def forgot_password(self, username: str) -> m.MailSent:
        """Send a password reset email, if the user has an email address."""

    @write("POST", "/api/auth/reset", share=PASSWORD)
    def reset_forgotten(self, code: str, new_password: str) -> m.Receipt:
        """Set a new password, using the code from the password reset email."""

    @write("PUT", "/api/auth/email", share=PASSWORD)
    def set_email(self, email: str, password: str, code: str = "") -> m.Receipt:
        """Set your email address. `code` is required if two-factor authentication is enabled."""

    @get("/api/auth/second-factor")
    def second_factor(self) -> m.SecondFactor:
        """Return your two-factor authentication status: whether it is enabled and whether it is required."""

    @write("POST", "/api/auth/second-factor", share=PASSWORD)
    def new_second_factor(self, password: str, code: str = "") -> m.NewFactor:
        """Generate a TOTP secret for an authenticator app. Activate it with `confirm_second_factor`."""

    confirm_second_factor = steps(multi_step.confirm_second_factor)
    disable_second_factor = steps(multi_step.disable_second_factor)

    @get("/api/auth/keys", part="keys")
    def keys(self) -> list[m.Key]:
        """List your API keys, without their secrets."""

    @write("POST", "/api/auth/keys", share=PASSWORD)
    def create_key(
        self,
        name: str,
        *,
        scopes: Sequence[o.Scope] = ("read", "trade"),
        days: int = 0,
        expires_ns: int = 0,
        addresses: Sequence[str] = (),
        password: str | None = None,
        code: str | None = None,
    ) -> m.NewKey:
        """Create an API key. The secret in the result's `key` is shown only once.

        This needs a login of the last ten minutes, and a client that has your password logs in again by itself.
        Otherwise pass `password`, and a two-factor `code` if you use one.
        """

    @write("DELETE", "/api/auth/keys/<key_id>", reached=KEY_NOT_FOUND)
    def revoke_key(self, key_id: str, *, revoke_issued: bool | None = None) -> m.Receipt | None:
        """Revoke an API key by its id, its name or its whole text.

        `revoke_issued` also revokes the keys that it has issued to customers.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    # Accounts

    open_account = steps(multi_step.open_account)
    accounts = steps(multi_step.accounts)

    @get("/api/account/<account_id>")
    def account(self, account_id: str) -> m.Account:
        """Return an account's funds."""

    @write("POST", "/api/account/deposit")
    def deposit(
        self, account_id: str, amount: m.Amount, *, request_id: str | None = None, unless_equal_after: int | None = None
    ) -> m.Receipt:
        """Deposit money into an account."""

    @write("POST", "/api/account/withdraw")
    def withdraw(
        self, account_id: str, amount: m.Amount, *, request_id: str | None = None, unless_equal_after: int | None = None
    ) -> m.Receipt:
        """Withdraw money from an account, up to its `withdraw_quota`."""

    @write("POST", "/api/account/transfer")
    def transfer(
        self,
        account_id: str,
        bank_id: str,
        amount: m.Amount,
        *,
        request_id: str | None = None,
        unless_equal_after: int | None = None,
    ) -> m.Receipt:
        """Transfer money from a bank (positive amount) or to it (negative amount)."""

    @get("/api/account/<account_id>/banks", part="banks")
    def banks(self, account_id: str) -> list[m.Bank]:
        """List the banks available to `transfer`."""

    @get("/api/account/<account_id>/commission")
    def fees(self, account_id: str) -> m.AccountFees:
        """Return the account's commission for today and its commission rates."""

    @get("/api/account/<account_id>/margin")
    def margin(self, account_id: str) -> m.AccountMargin:
        """Return an account's margin by instrument."""

    @get("/api/account/<account_id>/transactions", share=SLOW_READ)
    def transactions(
        self,
        account_id: str,
        *,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.FundsPage:
        """List all deposits and withdrawals of an account, newest first."""

    @get("/api/account/<account_id>/transfers")
    def transfers(
        self,
        account_id: str,
        *,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.FundsPage:
        """List an account's bank transfers, newest first."""

    @get("/api/account/<account_id>/statement/<trading_day>", share=SLOW_READ)
    def statement(self, account_id: str, trading_day: str) -> m.Statement:
        """Return an account's statement for a settled trading day (YYYY-MM-DD)."""

    @get("/api/account/<account_id>/statement/<trading_day>/text", share=QUESTION)
    def statement_text(self, account_id: str, trading_day: str) -> m.StatementText:
        """Return that statement as the text that brokers send (结算单), with the day's trades and lots."""

    @get("/api/account/<account_id>/equity-curve", share=SLOW_READ)
    def equity_curve(self, account_id: str) -> m.EquityCurve:
        """Return an account's equity for each settled day, with summary statistics."""

    @get("/api/account/<account_id>/qifi")
    def qifi(self, account_id: str, *, dialect: str | None = None) -> dict[str, Any]:
        """Return an account's funds, positions, orders and trades in QIFI, the QUANTAXIS account format.

        `dialect="quantaxis"` suits QUANTAXIS's own loader.
        """

    # Orders

    submit = steps(multi_step.submit)
    submit_many = steps(batch.submit_many)
    dry_run = steps(multi_step.dry_run)
    cancel = steps(multi_step.cancel)
    cancel_many = steps(batch.cancel_many)
    cancel_all = steps(multi_step.cancel_all)
    modify = steps(multi_step.modify)

    @get("/api/order/<order_id>")
    def order(self, order_id: str) -> m.Order:
        """Return one of your orders."""

    @get("/api/order/by-client-id/<account_id>/<client_order_id>")
    def order_by_client_id(self, account_id: str, client_order_id: str) -> m.Order:
        """Look up one of your orders by its client order id, for example after OutcomeUnknown."""

    @get("/api/order/account/<account_id>")
    def orders(
        self,
        account_id: str,
        *,
        alive: bool | None = None,
        instrument_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.OrderPage:
        """List an account's orders, newest first. `alive` selects only live or only finished orders."""

    @get("/api/order/user/<user_id>")
    def orders_of_user(
        self,
        user_id: str,
        *,
        alive: bool | None = None,
        instrument_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.OrderPage:
        """List the orders of all of a user's accounts."""

    @write("POST", "/api/order/bracket")
    def submit_bracket(
        self,
        account_id: str,
        instrument_id: str,
        direction: m.Direction,
        volume: int,
        price: m.Amount | None = None,
        *,
        stop_loss: m.Amount | None = None,
        take_profit: m.Amount | None = None,
        price_type: m.PriceType = "LIMIT",
        time_condition: m.TimeCondition = "GFD",
        client_order_id: str | None = None,
    ) -> m.OrderResult:
        """Submit an opening order with a stop loss, a take profit or both, which protect the lots that it fills.

        Both become conditional orders whose `entry_order_id` is this order's id. When one closes the lots, the other is
        cancelled.
        """

    @write("POST", "/api/order/bracket/attach")
    def attach_bracket(
        self,
        account_id: str,
        *,
        order_id: str | None = None,
        instrument_id: str | None = None,
        side: Literal["LONG", "SHORT"] | None = None,
        volume: int | None = None,
        stop_loss: m.Amount | None = None,
        take_profit: m.Amount | None = None,
        replace: bool = False,
        request_id: str | None = None,
    ) -> m.Bracket:
        """Attach a stop loss, a take profit or both to a position (`instrument_id`, `side`) or to a live order that
        opens one.

        `volume` protects only a part of the position. `replace` cancels its existing brackets in the same step.
        """

    @write("POST", "/api/order/conditional")
    def place_conditional(
        self,
        account_id: str,
        instrument_id: str,
        direction: m.Direction,
        offset: m.ConditionalOffset,
        volume: int,
        *,
        condition_type: Literal["STOP_LOSS", "TAKE_PROFIT", "PRICE_TOUCH"],
        trigger_condition: Literal["GE", "LE"],
        trigger_price: m.Amount,
        limit_price: m.Amount | None = None,
        order_type: Literal["LIMIT", "MARKET"] = "LIMIT",
        valid_until_ns: int | None = None,
        client_order_id: str | None = None,
        close_all: bool | None = None,
        cancel_resting_closes: bool | None = None,
        close_today_first: bool | None = None,
    ) -> m.ConditionalOrder:
        """Place a conditional order, which is submitted once the last price is at or above (GE) or at or below (LE) the
        trigger price.

        The offset CLOSEANY closes whichever lots are held at that time. The result's `warning` explains why the order
        would be rejected if it triggered now. With `close_all`, CLOSEANY closes all free lots instead of `volume`.
        `cancel_resting_closes` first cancels the orders that reserve the lots. `close_today_first` makes CLOSEANY start
        with today's lots on SHFE and INE.
        """

    @write("PUT", "/api/order/conditional/<conditional_order_id>", optional_id=True)
    def modify_conditional(
        self,
        conditional_order_id: str,
        *,
        volume: int | None = None,
        limit_price: m.Amount | None = None,
        trigger_price: m.Amount | None = None,
        trigger_condition: Literal["GE", "LE"] | None = None,
        valid_until_ns: int | None = None,
        request_id: str | None = None,
    ) -> m.ConditionalOrder:
        """Change the given fields of a pending conditional order."""

    @write("DELETE", "/api/order/conditional/<conditional_order_id>", optional_id=True)
    def cancel_conditional(self, conditional_order_id: str, *, request_id: str | None = None) -> m.ConditionalOrder:
        """Cancel a pending conditional order."""

    @get("/api/order/conditional/list")
    def conditionals(
        self,
        account_id: str,
        *,
        status: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.ConditionalPage:
        """List an account's conditional orders, newest first."""

    @get("/api/order/conditional/statistics")
    def conditional_statistics(self) -> m.ConditionalStatistics:
        """Count your conditional orders by status."""

    @get("/api/position/account/<account_id>", part="positions")
    def positions(self, account_id: str) -> list[m.Position]:
        """List an account's positions."""

    @get("/api/position/account/<account_id>/lots", part="lots")
    def lots(self, account_id: str) -> list[m.Lot]:
        """List an account's positions lot by lot, oldest first."""

    @get("/api/position/<user_id>", part="positions")
    def positions_of_user(self, user_id: str) -> list[m.Position]:
        """List the positions of all of a user's accounts."""

    @get("/api/trades/account/<account_id>")
    def trades(
        self,
        account_id: str,
        *,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.TradePage:
        """List an account's trades, newest first."""

    @get("/api/trades/user/<user_id>")
    def trades_of_user(
        self,
        user_id: str,
        *,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.TradePage:
        """List the trades of all of a user's accounts."""

    # Market data

    @get("/api/market/instruments", part="instruments")
    def instruments(
        self,
        *,
        live: bool | None = None,
        page: int | None = None,
        page_size: int | None = None,
        main: bool | None = None,
        product: str | None = None,
        status: str | None = None,
    ) -> list[m.Instrument]:
        """List the instruments: all of them, or one page. `live=True` leaves out expired and delisted ones, and
        `main=True` all but each product's main contract. `product` (`cu`) and `status` (`suspended`) filter them too.
        """

    @get("/api/market/instrument/<instrument_id>")
    def instrument(self, instrument_id: str) -> m.Instrument:
        """Return an instrument's contract terms and daily statistics."""

    @get("/api/market/orderbook/<instrument_id>")
    def orderbook(self, instrument_id: str, *, depth: int = 10) -> m.Orderbook:
        """Return the best `depth` levels on each side of the order book."""

    @get("/api/market/tick/<instrument_id>")
    def tick(self, instrument_id: str) -> m.Tick:
        """Return an instrument's best bid and ask and its daily statistics."""

    @get("/api/market/quotes", part="quotes")
    def quotes(self, instruments: str | list[str] | tuple[str, ...], *, depth: int = 5) -> list[m.Quote]:
        """Return the ticks and best levels of up to 100 instruments: a list, or names separated by commas."""

    @get("/api/market/auction/<instrument_id>")
    def auction(self, instrument_id: str) -> m.Auction:
        """Return the indicative price and volume of the call auction."""

    @get("/api/market/trades/<instrument_id>", part="trades")
    def market_trades(self, instrument_id: str, *, limit: int = 20) -> list[m.PublicTrade]:
        """List an instrument's recent trades, newest first."""

    @get("/api/market/kline/<instrument_id>", share=QUESTION)
    def klines(
        self,
        instrument_id: str,
        *,
        period: m.Period = "1m",
        start_ns: int | None = None,
        end_ns: int | None = None,
        limit: int = 500,
    ) -> m.QueryResult:
        """Return up to `limit` completed K-line bars, oldest first: those from `start_ns` on, or the most recent
        ones.
        """

    @get("/api/market/session")
    def market_session(self) -> m.TradingDay:
        """Return the current trading day, and each trading calendar's current session phase and next phase change."""

    # History

    @get("/api/data/history/ticks", share=QUESTION)
    def tick_history(
        self, instrument_id: str, *, start_ns: int | None = None, end_ns: int | None = None, limit: int = 1_000
    ) -> m.QueryResult:
        """Return up to `limit` trades and best-price changes, oldest first: those from `start_ns`, or the latest."""

    @get("/api/data/history/klines", share=QUESTION)
    def kline_history(
        self,
        instrument_id: str,
        *,
        period: m.Period = "1m",
        start_ns: int | None = None,
        end_ns: int | None = None,
        limit: int = 500,
    ) -> m.QueryResult:
        """Return an instrument's closed K-line bars from the history, oldest first."""

    changes = steps(change_feed.changes)
    query = steps(multi_step.query)
    sql = steps(multi_step.sql)
    export_query = steps(multi_step.export_query)

    @get("/api/data/export", share=QUESTION)
    def export(
        self,
        *,
        format: Literal["csv", "parquet", "json"] = "csv",
        table: str | None = None,
        sql: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        account_id: str | None = None,
        instrument_id: str | None = None,
    ) -> bytes:
        """Export a history table or the result of an SQL query, and return the exported file's contents.

        Issues a RuntimeWarning if the file was truncated, or lacks rows for another reason.
        """

    # Announcements

    @get("/api/announcements")
    def announcements(
        self,
        *,
        announcement_type: o.AnnouncementType | None = None,
        only_active: bool = True,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> m.AnnouncementPage:
        """List announcements, by priority and then newest first."""

    @get("/api/announcements/<announcement_id>")
    def announcement(self, announcement_id: str) -> m.Announcement:
        """Return one announcement."""

    # The playback of a recording

    @get("/api/market/playback")
    def playback(self) -> Playback:
        """Return the progress and speed of the current market data playback."""

    # Contests

    @get("/api/contests", part="contests")
    def contests(self) -> list[c.Contest]:
        """List the contests that you are entered in, newest first. Organisers see all contests."""

    @get("/api/contests/<contest_id>")
    def contest(self, contest_id: str) -> c.Contest:
        """Return one trading contest."""

    @get("/api/contests/<contest_id>/leaderboard")
    def leaderboard(
        self, contest_id: str, *, day: str | None = None, round: int | None = None, top: int | None = None
    ) -> c.Leaderboard:
        """Return a trading contest's ranking: the live one, the one at the settlement of `day`, or a past round's.

        With `top`, return only that many rows and your own. They may be a second old.
        """

    @get("/api/contests/<contest_id>/totals")
    def contest_totals(self, contest_id: str) -> c.Totals:
        """Return a contest's ranking by the sum of the scores in its finished rounds."""

    # Table import

    @post("/api/order/read-table")
    def read_order_table(
        self, text: str = "", *, file: bytes | None = None, ignore_columns: Sequence[str] = ()
    ) -> tables.OrderTable:
        """Read a table of orders, given as text or as the bytes of a file. No order is placed."""

    # Reports

    @get("/api/data/statistics/trades", share=QUESTION)
    def trade_statistics(
        self,
        *,
        account_id: str | None = None,
        instrument_id: str | None = None,
        group_by: Literal["hour", "day", "week", "month"] = "day",
        start_ns: int | None = None,
        end_ns: int | None = None,
    ) -> o.Report:
        """Return trade statistics grouped by period."""

    @get("/api/data/statistics/pnl", share=QUESTION)
    def profit_statistics(self, account_id: str) -> o.Report:
        """Return an account's profit and loss statistics."""

    @get("/api/data/analysis/position/<account_id>", share=QUESTION)
    def position_analysis(self, account_id: str) -> o.Report:
        """Return a valuation of an account's positions."""

    # Cluster

    livez = steps(multi_step.livez)
    readyz = steps(multi_step.readyz)
    health = steps(multi_step.health)

    @get("/api/cluster")
    def cluster(self) -> dict[str, Any]:
        """Return the node's view of the cluster: members, roles, terms, log indexes, state hashes and quorum."""

    @get("/api/cluster/leader")
    def leader(self, *, after_term: int | None = None, wait_ms: int | None = None) -> Leader:
        """Return the leader that the node knows. It waits up to `wait_ms` for one of a term above `after_term`."""

    @get("/api/cluster/elections", part="elections")
    def elections(self) -> list[m.Election]:
        """List the recent leader changes that the node has seen since it started, newest first."""

    @get("/api/time")
    def time(self) -> m.NodeTime:
        """Return the node's clock and the time of its latest log entry."""

    @get("/api/errors", part="errors")
    def error_codes(self) -> list[m.CatalogueEntry]:
        """List all error codes."""
