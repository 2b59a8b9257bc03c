"""The REST calls for administrators."""

# mypy: disable-error-code="empty-body"

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal, Unpack

from qaexchange import admin as o
from qaexchange import models as m
from qaexchange.bodies import contests as c
from qaexchange.bodies.admin import corrections, imports, tables
from qaexchange.bodies.admin.generator import GeneratorStatus
from qaexchange.bodies.admin.live import LiveSnapshot, LiveStatus
from qaexchange.bodies.admin.playback import Playback, RecordingFile
from qaexchange.errors import (
    ACCOUNT_CLOSED,
    ANNOUNCEMENT_NOT_FOUND,
    CONTEST_NOT_FOUND,
    FACTOR_NOT_FOUND,
    INSTRUMENT_NOT_LISTED,
    KEY_NOT_FOUND,
    LOGIN_NOT_FOUND,
    USER_DELETED,
)
from qaexchange.market_halt import resume_market
from qaexchange.operation import get, post, steps, write
from qaexchange.playback import step_playback
from qaexchange.retry import PASSWORD, QUESTION


class AdminCalls:
    """The calls that manage users, accounts, instruments, contests, risk, settlement and the cluster."""

    # User administration

    @get("/admin/users")
    def users(
        self,
        *,
        status: Literal["active", "frozen", "deleted"] | None = None,
        search: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.UserPage:
        """List all users in order of registration."""

    @get("/admin/users/<user_id>")
    def user(self, user_id: str) -> o.UserRow:
        """Return one user."""

    @get("/admin/names")
    def names(self, ids: str) -> o.PersonNames:
        """Return the people behind account ids and user ids, which are separated by commas."""

    @write("POST", "/admin/users", share=PASSWORD)
    def create_user(
        self,
        username: str,
        password: str | None = None,
        roles: Sequence[o.Role] = ("Trader",),
        *,
        phone: str | None = None,
        email: str | None = None,
        real_name: str | None = None,
        request_id: str | None = None,
        own_password: str | None = None,
        code: str | None = None,
    ) -> m.User:
        """Create a user with the given roles. A Trader needs no password, and then gets keys from `issue_key`.

        A role of staff needs a recent login, or else `own_password` and any two-factor `code`.
        """

    @post("/admin/import/check")
    def check_import(self, rows: Sequence[imports.RowToCheck]) -> imports.CheckedRows:
        """Find out which users, accounts and first deposits of up to 50 rows exist already."""

    @write("POST", "/admin/import/users", part="rows", share=PASSWORD)
    def import_users(
        self, rows: Sequence[imports.UserToImport], *, own_password: str | None = None, code: str | None = None
    ) -> list[imports.ImportedUser]:
        """Create up to 50 users. Return the first rows, which are done; send the others again."""

    @write("POST", "/admin/import/accounts", part="rows")
    def import_accounts(self, rows: Sequence[imports.AccountToImport]) -> list[imports.ImportedAccount]:
        """Open and fund up to 50 accounts. Return the first rows, which are done; send the others again."""

    @write("POST", "/admin/users/<user_id>/roles")
    def set_roles(
        self, user_id: str, roles: Sequence[o.Role], *, own_password: str | None = None, code: str | None = None
    ) -> o.AccessReceipt:
        """Replace a user's roles and revoke the user's tokens.

        Granting a role of staff needs a recent login, or else `own_password` and any two-factor `code`.
        """

    @write("POST", "/admin/users/<user_id>/freeze")
    def freeze_user(self, user_id: str, *, reason: str = "", block_token: str | None = None) -> o.AccessReceipt:
        """Block a user from logging in and revoke the user's tokens."""

    @write("POST", "/admin/users/<user_id>/stop")
    def stop_user(self, user_id: str, *, reason: str = "", block_token: str | None = None) -> o.UserStopped:
        """Freeze a user, block closing orders too, and cancel all of the user's orders and conditional orders.

        `unfreeze_user` ends the stop.
        """

    @write("POST", "/admin/users/<user_id>/unfreeze")
    def unfreeze_user(self, user_id: str, *, reason: str = "", block_token: str | None = None) -> o.AccessReceipt:
        """Allow a frozen user to log in again. With the user's `block_token`, a newer freeze or stop stays."""

    @write("POST", "/admin/users/<user_id>/reset-password", share=PASSWORD)
    def reset_password(
        self, user_id: str, new_password: str, *, own_password: str | None = None, code: str | None = None
    ) -> o.AccessReceipt:
        """Set a new password for a user, and revoke the user's tokens and API keys.

        For staff, this needs a recent login, or else `own_password` and any two-factor `code`.
        """

    @get("/admin/users/<user_id>/keys", part="keys")
    def user_keys(self, user_id: str) -> list[m.Key]:
        """List a user's API keys, without their secrets."""

    @write("POST", "/admin/users/<user_id>/keys")
    def issue_key(
        self,
        user_id: str,
        name: str,
        *,
        scopes: Sequence[o.Scope] = ("read", "trade"),
        days: int = 0,
        expires_ns: int = 0,
        addresses: Sequence[str] = (),
    ) -> m.NewKey:
        """Issue an API key for a customer who has no password. It replaces the customer's key of the same name.

        The client must use an API key with the scope `manage`. The secret in the result's `key` is shown only once.
        """

    @write("DELETE", "/admin/users/<user_id>/keys/<key_id>", reached=KEY_NOT_FOUND)
    def revoke_user_key(self, user_id: str, key_id: str, *, revoke_issued: bool | None = None) -> m.Receipt | None:
        """Revoke a user's API key by its id, its name or its whole text.

        `revoke_issued` also revokes the keys that it has issued to customers.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    @write("POST", "/admin/users/<user_id>/issued-keys/take-over")
    def take_over_keys(self, user_id: str, *, own_password: str | None = None, code: str | None = None) -> o.IssuedKeys:
        """Take over all keys that a user has issued to customers. Suspended keys work again.

        This needs a recent login, or else `own_password` and any two-factor `code`.
        """

    @write("DELETE", "/admin/users/<user_id>/issued-keys")
    def revoke_issued_keys(self, user_id: str) -> o.IssuedKeys:
        """Revoke all keys that a user has issued to customers."""

    @get("/admin/users/<user_id>/sessions", part="sessions")
    def user_sessions(self, user_id: str) -> list[m.Session]:
        """List a user's login sessions, newest first."""

    @write("DELETE", "/admin/users/<user_id>/sessions/<session_id>", reached=LOGIN_NOT_FOUND)
    def revoke_user_session(self, user_id: str, session_id: str) -> m.Receipt | None:
        """Revoke one of a user's login sessions, and close its connections.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    @get("/admin/fix-sessions")
    def fix_sessions(self, *, user_id: str | None = None, page: int = 1, page_size: int = 50) -> o.FixSessionPage:
        """List the FIX sessions of all users, or of one."""

    @write("POST", "/admin/fix-sessions")
    def control_fix_session(
        self,
        user_id: str,
        sender_comp_id: str,
        action: Literal["disconnect", "reset", "delete"],
        *,
        target_comp_id: str = "QAEXCHANGE",
    ) -> m.Receipt:
        """Disconnect a FIX session, make its sequence numbers restart at 1, or delete it."""

    @write("POST", "/admin/users/<user_id>/lift-delays")
    def lift_delays(self, user_id: str) -> m.Receipt:
        """Clear the login delays caused by a user's failed attempts."""

    @write("POST", "/admin/users/<user_id>/end-second-factor", reached=FACTOR_NOT_FOUND)
    def disable_user_second_factor(
        self, user_id: str, *, own_password: str | None = None, code: str | None = None
    ) -> m.Receipt | None:
        """Disable two-factor authentication for a user who has lost the authenticator app and all recovery codes.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    @write("DELETE", "/admin/users/<user_id>", reached=USER_DELETED)
    def delete_user(self, user_id: str) -> o.AccessReceipt | None:
        """Permanently delete a user and the user's empty accounts.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    # Account administration

    @get("/admin/accounts")
    def all_accounts(
        self,
        *,
        status: Literal["active", "frozen", "closed"] | None = None,
        search: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.AccountPage:
        """List the accounts of all users in order of opening."""

    @get("/admin/accounts/<account_id>")
    def account_detail(self, account_id: str) -> o.AccountDetail:
        """Return an account with its positions and most recent live orders."""

    @write("POST", "/admin/accounts/<account_id>/freeze")
    def freeze_account(
        self,
        account_id: str,
        freeze_type: o.FreezeType,
        reason: str,
        *,
        allow_close: bool | None = None,
        block_token: str | None = None,
    ) -> o.FreezeReceipt:
        """Freeze an account.

        `trading` blocks opening orders, and closing orders too if `allow_close` is False. `withdraw` blocks
        withdrawals. `full` blocks trading, withdrawals and deposits. A freeze that would loosen the current one is
        rejected.
        """

    @write("POST", "/admin/accounts/<account_id>/unfreeze")
    def unfreeze_account(self, account_id: str, *, reason: str = "", block_token: str | None = None) -> m.Receipt:
        """Unfreeze an account. With the account's `block_token`, a newer freeze stays."""

    @write("POST", "/admin/accounts/<account_id>/close", reached=ACCOUNT_CLOSED)
    def close_account(self, account_id: str) -> m.Receipt | None:
        """Permanently close an empty account. Returns None if an earlier attempt succeeded but its response was
        lost.
        """

    @write("PUT", "/admin/accounts/<account_id>/limits")
    def set_account_limits(
        self,
        account_id: str,
        *,
        orders_alive: int | None = None,
        order_turnover: m.Amount | None = None,
        order_volume: int | None = None,
        daily_loss: m.Amount | None = None,
        total_lots: int | None = None,
        allowed_products: list[str] | None = None,
        all_products: bool | None = None,
    ) -> o.LimitsReceipt:
        """Change the given order limits and rules of an account. A value of 0 selects the exchange default.

        `allowed_products=[]` allows no product, and `all_products=True` removes that rule.
        """

    @write("POST", "/admin/deposit")
    def deposit_for(
        self,
        account_id: str,
        amount: m.Amount,
        *,
        bank: str | None = None,
        remark: str | None = None,
        request_id: str | None = None,
        unless_equal_after: int | None = None,
    ) -> m.Receipt:
        """Deposit money into any user's account."""

    @write("POST", "/admin/withdraw")
    def withdraw_for(
        self,
        account_id: str,
        amount: m.Amount,
        *,
        bank: str | None = None,
        remark: str | None = None,
        request_id: str | None = None,
        unless_equal_after: int | None = None,
    ) -> m.Receipt:
        """Withdraw money from any user's account."""

    # Instrument and session administration

    @get("/admin/instruments", part="instruments")
    def all_instruments(
        self,
        *,
        live: bool | None = None,
        page: int | None = None,
        page_size: int | None = None,
        main: bool | None = None,
        product: str | None = None,
        status: str | None = None,
    ) -> list[o.InstrumentRow]:
        """List the instruments: all of them, or one page. `live=True` leaves out expired and delisted ones, and
        `main=True` all but each product's main contract. `product` (`cu`) and `status` (`suspended`) filter them too.
        """

    @get("/admin/instrument/<instrument_id>")
    def instrument_detail(self, instrument_id: str) -> o.InstrumentRow:
        """Return an instrument with its version and number of position holders."""

    @write("POST", "/admin/instrument/create")
    def list_instrument(
        self,
        instrument_id: str,
        pre_settlement: m.Amount,
        *,
        product: str | None = None,
        price_band_rate: m.Amount | None = None,
        **terms: Unpack[o.Terms],
    ) -> o.InstrumentChange:
        """List a new instrument on the exchange. Without `sessions`, it starts trading at once and trades around the
        clock.

        A month of a known product gets that product's price limits and, unless it has passed, its last trading day.
        By default it has no price band; see `set_price_band` for `price_band_rate`.
        """

    @write("PUT", "/admin/instrument/<instrument_id>")
    def modify_instrument(
        self,
        instrument_id: str,
        *,
        expected_version: int | None = None,
        preview_token: str | None = None,
        **terms: Unpack[o.Terms],
    ) -> o.InstrumentChange:
        """Change an instrument's contract terms. Rejected if they have changed since `expected_version`."""

    @post("/admin/instrument/<instrument_id>/preview")
    def preview_instrument(self, instrument_id: str, *, limit: int = 100, **terms: Unpack[o.Terms]) -> o.ChangePreview:
        """Preview a change to an instrument's contract terms without applying it.

        Returns the old and new values, and up to `limit` accounts whose risk level would change.
        """

    @get("/admin/products", part="products")
    def products(self) -> list[o.ProductRow]:
        """List the products that have a listed month, with the changes that were made to each."""

    @get("/admin/products/<product>")
    def product(self, product: str) -> o.ProductRow:
        """Return a product, such as `cu` or `SHFE.cu`, with its months, status and changed terms."""

    @write("PUT", "/admin/products/<product>")
    def modify_product(
        self,
        product: str,
        *,
        reset: Sequence[str] | None = None,
        preview_token: str | None = None,
        **terms: Unpack[o.ProductTerms],
    ) -> o.ProductChange:
        """Change the margins, fees, limits or hours of all months of a product, including those listed later.

        Later months take the terms in `reset` from `cluster.toml` again. Listed months keep them, unless you also give
        their new values.
        """

    @post("/admin/products/<product>/preview")
    def preview_product(
        self, product: str, *, limit: int = 100, reset: Sequence[str] | None = None, **terms: Unpack[o.ProductTerms]
    ) -> o.ChangePreview:
        """Preview a change to a product without applying it. `month_changes` has every value that would change."""

    @write("POST", "/admin/products/<product>/status")
    def set_product_status(
        self, product: str, status: Literal["active", "suspended"], *, reason: str | None = None
    ) -> o.ProductChange:
        """Suspend or resume all months of a product. Months that are listed during a suspension start suspended."""

    @write("POST", "/admin/market/history/bars")
    def import_bars(
        self, instrument_id: str, period: m.Period, bars: Sequence[o.PastBar], *, simulated: bool = False
    ) -> o.BarImport:
        """Add up to 4,500 past bars to an instrument's history: whole trading days, oldest first.

        Bars of longer intervals are built from them. Days that are already imported are skipped, and so are days from
        the instrument's first trade on.
        """

    @write("POST", "/admin/market/history/ticks")
    def import_ticks(
        self, instrument_id: str, trading_day: str | int, ticks: Sequence[o.PastTick], *, simulated: bool = False
    ) -> o.TickImport:
        """Append up to 500 ticks of a past trading day to an instrument's history, oldest first.

        If a day takes several calls, split it only at multiples of three seconds. Ticks that are already imported are
        skipped.
        """

    @get("/admin/market/history/imported/<instrument_id>")
    def imported_history(self, instrument_id: str) -> o.ImportedHistory:
        """Return an instrument's imported trading days, and the first day that is too late to import."""

    @write("POST", "/admin/market/history/remove")
    def remove_import(
        self, instrument_id: str, *, first_day: str | int | None = None, last_day: str | int | None = None
    ) -> o.ImportRemoval:
        """Remove an instrument's imported bars and ticks: all, or those of the trading days from `first_day` to
        `last_day`. These days can then be imported again. The exchange's own history stays.
        """

    @write("PUT", "/admin/instrument/<instrument_id>/price-band")
    def set_price_band(self, instrument_id: str, price_band_rate: m.Amount) -> o.PriceBand:
        """Limit how far from the last price an incoming order may trade, as a fraction of that price.

        A rate of 0 removes the band, leaving only the daily price limits.
        """

    @get("/admin/generator")
    def generator(self) -> GeneratorStatus:
        """Return the settings of the simulated market, with each product's trading parameters and current scenario."""

    @write("POST", "/admin/generator/start")
    def start_generator(self, *, seed: int | None = None, history_days: int = 60) -> GeneratorStatus:
        """Start a simulated market on all contracts. Without a `seed`, the exchange draws one. Contracts that have
        never traded also get a generated price history.
        """

    @write("POST", "/admin/generator/stop")
    def stop_generator(self) -> GeneratorStatus:
        """Stop the simulated market and remove its orders."""

    @write("POST", "/admin/generator/scenario")
    def set_scenario(
        self,
        kind: o.ScenarioKind,
        *,
        product: str | None = None,
        change: m.Amount | None = None,
        factor: m.Amount | None = None,
        minutes: m.Amount | None = None,
    ) -> GeneratorStatus:
        """Start a price scenario, such as a trend, in the simulated market, for one product or all. `none` ends the
        current scenario.

        A `trend` moves the price by the fraction `change`, and `volatility` multiplies volatility by `factor`. Both
        last 10 minutes by default. `limit_up` and `limit_down` lock the price, by default until the next settlement.
        """

    @write("PUT", "/admin/generator/profile/<product>")
    def set_generator_profile(
        self,
        product: str,
        *,
        volatility: m.Amount | None = None,
        spread: m.Amount | None = None,
        depth: m.Amount | None = None,
        volume: m.Amount | None = None,
        clustering: m.Amount | None = None,
    ) -> GeneratorStatus:
        """Set how a product trades in the simulated market. `GeneratorProfile` describes the values."""

    @write("DELETE", "/admin/generator/profile/<product>")
    def reset_generator_profile(self, product: str) -> GeneratorStatus:
        """Reset a product's volatility, spread, depth and volume in the simulated market to their defaults."""

    @write("DELETE", "/admin/instrument/<instrument_id>", reached=INSTRUMENT_NOT_LISTED)
    def delist(self, instrument_id: str) -> m.Receipt | None:
        """Delist an instrument. While positions are open, the request is rejected with a list of their holders.

        Returns None if an earlier attempt succeeded but its response was lost.
        """

    @write("POST", "/admin/instrument/<instrument_id>/status")
    def set_instrument_status(self, instrument_id: str, status: o.InstrumentState, *, reason: str = "") -> m.Receipt:
        """Suspend an instrument, hold it in an auction, close it, or resume trading."""

    @get("/admin/session")
    def session_state(self) -> o.TradingDay:
        """Return the current trading day and the phase of each session calendar."""

    @write("POST", "/admin/session/<exchange>")
    def force_session(self, exchange: str, phase: o.Phase) -> o.TradingDay:
        """Force a trading phase until the next scheduled change, on one trading calendar or on all of an exchange's."""

    @get("/admin/market/halt")
    def market_halt(self) -> o.MarketHalt:
        """Return whether the whole market is halted, since when, and why."""

    @write("POST", "/admin/market/halt")
    def halt_market(self, *, reason: str | None = None, cancel_orders: bool = False) -> o.MarketHalt:
        """Halt all trading until `resume_market`. Users can still cancel their orders.

        With `cancel_orders`, the call returns once all resting and conditional orders are cancelled.
        """

    resume_market = steps(resume_market)

    @write("POST", "/admin/market/open")
    def open_market(self) -> o.MarketOpening:
        """Start continuous trading in every contract, also outside its hours. Suspensions and a halt stay."""

    @write("POST", "/admin/market/close")
    def close_market(self) -> o.MarketOpening:
        """End trading in every contract. Those with trading hours follow them again from their next change."""

    @get("/admin/calendar", part="calendars")
    def calendars(self) -> list[o.CalendarDefinition]:
        """List the definitions of all session calendars."""

    @write("POST", "/admin/calendar")
    def set_calendar(
        self,
        calendar_id: str,
        exchange: str,
        day: Sequence[o.PhaseTimes],
        *,
        night: Sequence[o.PhaseTimes] | None = None,
        holidays: Sequence[str] | None = None,
    ) -> m.Receipt:
        """Define or change a session calendar. An omitted `night` or `holidays` stays, and `[]` removes it."""

    @write("POST", "/admin/holidays")
    def add_holidays(self, holidays: Sequence[str]) -> o.HolidaysAdded:
        """Add holidays to every session calendar, keeping the existing ones."""

    @post("/admin/holidays/read-table")
    def read_holiday_table(self, text: str = "", *, file: bytes | None = None) -> tables.HolidayTable:
        """Read a table of holidays, given as text or as the bytes of a file. No holiday is added."""

    # Announcements

    @write("POST", "/admin/announcements")
    def announce(
        self,
        title: str,
        content: str,
        *,
        announcement_type: o.AnnouncementType = "system",
        priority: o.Priority = "normal",
        expires_ns: int | None = None,
        request_id: str | None = None,
    ) -> o.Published:
        """Publish an announcement."""

    @write("DELETE", "/admin/announcements/<announcement_id>", reached=ANNOUNCEMENT_NOT_FOUND)
    def withdraw_announcement(self, announcement_id: str) -> m.Receipt | None:
        """Withdraw an announcement. Returns None if an earlier attempt succeeded but its response was lost."""

    # The playback of a recording

    @write("POST", "/admin/recordings", share=QUESTION)
    def upload_recording(self, content: bytes) -> RecordingFile:
        """Upload one file of a market data recording. `qaexchange market play` prepares, uploads and starts one."""

    @write("POST", "/admin/playback", share=QUESTION)
    def start_playback(
        self, recording: str, *, speed: float = 1, paused: bool = False, request_id: str | None = None
    ) -> Playback:
        """Start playing an uploaded market data recording, identified by the digest of its manifest."""

    @write("POST", "/admin/playback/stop")
    def stop_playback(self) -> Playback:
        """Stop playing back recorded market data, and remove the recording's orders from the order books."""

    @write("POST", "/admin/playback/pause")
    def pause_playback(self) -> Playback:
        """Pause the playback of recorded market data. Orders are still matched against the current order book."""

    @write("POST", "/admin/playback/resume")
    def resume_playback(self) -> Playback:
        """Resume a paused market data playback at its previous speed."""

    @write("POST", "/admin/playback/speed")
    def set_playback_speed(self, speed: float) -> Playback:
        """Set the market data playback's speed as a multiple of real time. 0 plays as fast as possible."""

    step_playback = steps(step_playback)

    # Live prices

    @write("POST", "/admin/live")
    def play_live(
        self,
        *,
        trading_day: str | None = None,
        after_index: int = 0,
        snapshots: Sequence[LiveSnapshot] = (),
        settlements: Sequence[tuple[str, int]] = (),
        instruments: Sequence[str] = (),
        silence_s: int | None = None,
        any_time: bool = False,
    ) -> LiveStatus:
        """Play snapshots of a live market. `qaexchange.live.LiveMarket` makes them from ticks, and calls this."""

    @write("POST", "/admin/live/stop")
    def stop_live(self, instruments: Sequence[str]) -> LiveStatus:
        """Withdraw the live quotes of these contracts, without an alert."""

    # Contests

    @get("/admin/contests/<contest_id>/result")
    def contest_result(
        self, contest_id: str, *, day: str | None = None, round: int | None = None, language: Literal["en", "zh"] = "en"
    ) -> bytes:
        """Return a contest's standings as a CSV file for a spreadsheet."""

    @get("/admin/contests/<contest_id>/totals")
    def contest_totals_file(
        self, contest_id: str, *, language: Literal["en", "zh"] = "en", skipped_rounds: bool | None = None
    ) -> bytes:
        """Return a contest's totals over its finished rounds as a CSV file for a spreadsheet.

        `skipped_rounds=True` adds a last column that names the rounds in which an entrant made no trade.
        """

    @write("POST", "/admin/contests")
    def create_contest(
        self,
        name: str,
        capital: m.Amount,
        *,
        scoring: Literal["return", "return_over_drawdown"] = "return",
        instruments: Sequence[str] | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        request_id: str | None = None,
    ) -> c.Contest:
        """Create a contest. `instruments` names contracts or whole products; the default is all."""

    @write("PUT", "/admin/contests/<contest_id>")
    def modify_contest(
        self,
        contest_id: str,
        *,
        name: str | None = None,
        instruments: Sequence[str] | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
    ) -> c.Contest:
        """Change the given settings of a contest. A start or end time of 0 removes that time."""

    @write("DELETE", "/admin/contests/<contest_id>", reached=CONTEST_NOT_FOUND)
    def delete_contest(self, contest_id: str) -> m.Receipt | None:
        """Delete a contest that is not running. Returns None if an earlier, unanswered attempt succeeded."""

    @write("POST", "/admin/contests/<contest_id>/open")
    def open_contest(self, contest_id: str, *, round: int | None = None) -> c.Contest:
        """Start a contest, or resume it after a pause."""

    @write("POST", "/admin/contests/<contest_id>/pause")
    def pause_contest(self, contest_id: str, *, round: int | None = None, halt_market: bool = True) -> c.Contest:
        """Pause a contest. `halt_market` also suspends its instruments, for every user."""

    @write("POST", "/admin/contests/<contest_id>/finish")
    def finish_contest(self, contest_id: str, *, round: int | None = None) -> c.Contest:
        """End a trading contest's current round and freeze its ranking as a provisional result."""

    @write("POST", "/admin/contests/<contest_id>/finalize")
    def finalize_contest(self, contest_id: str, *, round: int | None = None) -> c.Contest:
        """Make the provisional result of a finished round final."""

    @write("POST", "/admin/contests/<contest_id>/entrants/<user_id>/disqualify")
    def disqualify_entrant(self, contest_id: str, user_id: str, reason: str, *, round: int | None = None) -> c.Contest:
        """Take an entrant out of the current round's ranking."""

    @write("POST", "/admin/contests/<contest_id>/entrants/<user_id>/reinstate")
    def reinstate_entrant(self, contest_id: str, user_id: str, *, round: int | None = None) -> c.Contest:
        """Undo a disqualification."""

    @write("POST", "/admin/contests/<contest_id>/reset")
    def reset_contest(self, contest_id: str, round: int) -> c.Contest:
        """End the given round of a contest, and prepare the next with a new account for each entrant."""

    @post("/admin/contests/<contest_id>/read-roster")
    def read_roster(self, contest_id: str, text: str = "", *, file: bytes | None = None) -> c.Roster:
        """Parse a list of contest entrants, given as text or as the bytes of a file, without adding them to a
        contest.
        """

    @get("/admin/contests/<contest_id>/entrants", part="entrants")
    def entrants(self, contest_id: str) -> list[c.Entrant]:
        """List a contest's entrants with their accounts."""

    @write("POST", "/admin/contests/<contest_id>/entrants", share=PASSWORD)
    def add_entrant(
        self,
        contest_id: str,
        username: str,
        name: str,
        *,
        student_number: str = "",
        password: str | None = None,
        request_id: str | None = None,
        group: str | None = None,
    ) -> c.Entrant:
        """Enter a user in a contest. With a `password`, create the user first. `group` is their class or team."""

    @write("POST", "/admin/contests/<contest_id>/import-entrants", part="rows", share=PASSWORD)
    def import_entrants(self, contest_id: str, rows: Sequence[imports.EntrantToImport]) -> list[c.Entrant]:
        """Enter up to 50 users in a contest. Return the first rows, which are done; send the others again."""

    @write("DELETE", "/admin/contests/<contest_id>/entrants/<user_id>")
    def remove_entrant(self, contest_id: str, user_id: str) -> m.Receipt:
        """Remove a user from a trading contest. Their contest account is liquidated and closed."""

    @get("/admin/contests/<contest_id>/pairs", part="pairs")
    def entrant_pairs(
        self, contest_id: str, *, percent: int = 50, moved_percent: int | None = None
    ) -> list[c.EntrantPair]:
        """List the pairs between whom at least `moved_percent` of the capital moved (by default 1), and the entrants
        whose trades with each other are at least `percent` of either one's volume.
        """

    # Risk management

    @get("/admin/risk/accounts")
    def risk_accounts(
        self,
        *,
        risk_level: o.RiskLevel | None = None,
        contest_id: str | None = None,
        riskiest_first: bool | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.RiskPage:
        """List open accounts with their margin risk, valued at the last traded prices."""

    @get("/admin/risk/margin-summary")
    def margin_summary(self) -> o.MarginSummary:
        """Return margin totals over all open accounts."""

    @get("/admin/risk/alerts")
    def risk_alerts(
        self,
        *,
        account_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.AlertPage:
        """List the retained risk alerts, newest first."""

    @get("/admin/risk/liquidation")
    def liquidations(
        self,
        *,
        account_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.LiquidationPage:
        """List running liquidations, followed by finished ones."""

    @write("POST", "/admin/risk/force-liquidate")
    def force_liquidate(self, account_id: str, reason: str, *, request_id: str | None = None) -> o.Liquidation:
        """Start liquidating all positions of an account. Track progress with the result's `liquidation_id`."""

    @write("POST", "/admin/corrections/cancel")
    def admin_cancel(
        self,
        reason: str,
        *,
        account_id: str | None = None,
        order_id: str | None = None,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> corrections.OrdersCancelled:
        """Cancel any user's order or conditional order, or all orders of an account. `dry_run` returns a preview."""

    @write("POST", "/admin/corrections/cash")
    def adjust_cash(
        self,
        account_id: str,
        amount: m.Amount,
        reason: str,
        *,
        corrects: int | None = None,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
        unless_equal_after: int | None = None,
    ) -> corrections.CashAdjusted:
        """Credit an account, or debit it if `amount` is negative.

        `corrects` is the Raft log index of the mistaken command that this adjustment makes up for.
        """

    @write("POST", "/admin/corrections/relist")
    def relist_instrument(
        self,
        instrument_id: str,
        reason: str,
        *,
        suspended: bool = False,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> corrections.Relisted:
        """Undo the delisting of an instrument. `dry_run` returns a preview."""

    @write("POST", "/admin/corrections/liquidation")
    def call_off_liquidation(
        self,
        account_id: str,
        reason: str,
        *,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> corrections.LiquidationCalledOff:
        """End an account's forced liquidation. `dry_run` returns a preview."""

    @get("/admin/risk/position-limits")
    def position_limits(
        self, *, account_id: str | None = None, page: int = 1, page_size: int = 50
    ) -> o.PositionLimitPage:
        """List the per-account position limits that override those of the instruments."""

    @write("PUT", "/admin/risk/position-limits")
    def set_position_limit(self, account_id: str, instrument_id: str, lots: int) -> m.Receipt:
        """Set the most lots that an account may hold long or short. A value of 0 restores the instrument's limit."""

    @get("/admin/risk/fund")
    def insurance_fund(self, *, page: int = 1, page_size: int = 50) -> o.FundPage:
        """Return the insurance fund and a page of the accounts in debt."""

    @write("PUT", "/admin/risk/fund")
    def set_insurance_fund(self, amount: m.Amount) -> o.Fund:
        """Set the insurance fund's balance."""

    @write("POST", "/admin/risk/fund/cover")
    def cover_debt(self, account_id: str) -> m.Receipt:
        """Pay an account's whole debt from the insurance fund."""

    @get("/admin/risk/parameters")
    def risk_parameters(self) -> o.RiskParameters:
        """Return the current risk parameters."""

    @write("PUT", "/admin/risk/parameters")
    def set_risk_parameters(self, *, preview_token: str | None = None, **rules: Unpack[o.RiskRules]) -> m.Receipt:
        """Change the given risk parameters."""

    @post("/admin/risk/parameters/preview")
    def preview_risk_parameters(self, *, limit: int = 100, **rules: Unpack[o.RiskRules]) -> o.ChangePreview:
        """Preview a change to the risk parameters without applying it.

        Returns the old and new values, and up to `limit` accounts whose risk level would change.
        """

    # Reports

    @get("/api/data/statistics/risk", share=QUESTION)
    def risk_statistics(self) -> o.Report:
        """Return account statistics by risk level."""

    @get("/api/data/statistics/rankings", share=QUESTION)
    def rankings(
        self,
        *,
        rank_by: Literal["pnl", "pnl_ratio", "volume", "trade_count"] = "pnl",
        limit: int = 10,
        start_ns: int | None = None,
        end_ns: int | None = None,
        first_day: str | None = None,
        last_day: str | None = None,
    ) -> o.Report:
        """Return the top accounts by the `rank_by` metric, in a range of times or of trading days (YYYY-MM-DD)."""

    @get("/admin/market/trades", share=QUESTION)
    def all_trades(
        self,
        *,
        instrument_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        cursor: str | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.Report:
        """List the trades of all users with both counterparties, newest first."""

    @get("/admin/market/orders", share=QUESTION)
    def all_orders(
        self,
        *,
        instrument_id: str | None = None,
        account_id: str | None = None,
        status: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        cursor: str | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.Report:
        """List the orders of all users, newest first."""

    @get("/admin/transactions", share=QUESTION)
    def all_transactions(
        self,
        *,
        account_id: str | None = None,
        transaction_type: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        cursor: str | None = None,
        page: int = 1,
        page_size: int = 50,
    ) -> o.Report:
        """List the deposits and withdrawals of all accounts, newest first."""

    @get("/admin/audit/logs", share=QUESTION)
    def audit_logs(
        self,
        *,
        user_id: str | None = None,
        account_id: str | None = None,
        subject: str | None = None,
        action: str | None = None,
        result: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        cursor: str | None = None,
        page: int = 1,
        page_size: int = 50,
        automatic: bool | None = None,
        search: str | None = None,
    ) -> o.Report:
        """List audit records with their user, action, address and log index, newest first.

        `automatic=False` leaves out what the exchange did by itself, such as listing months.
        """

    @get("/admin/audit/logs/<log_id>", share=QUESTION)
    def audit_log(self, log_id: str) -> o.Report:
        """Return one audit record."""

    @get("/admin/log/<index>")
    def log_entry(self, index: str) -> o.Report:
        """Return one Raft log entry with its commands."""

    @get("/admin/market/orderbook/<instrument_id>")
    def order_queues(self, instrument_id: str, *, depth: int = 10) -> o.Report:
        """Return the individual orders queued at each level of an order book."""

    @get("/admin/market/depth/<instrument_id>")
    def market_depth(self, instrument_id: str, *, depth: int = 10) -> o.Report:
        """Return the levels of an order book with cumulative totals."""

    @get("/admin/market/instruments/active")
    def active_instruments(self) -> o.Report:
        """List the instruments that are currently trading."""

    @get("/admin/market/statistics")
    def market_statistics(self) -> o.Report:
        """Return the trading day's statistics for all instruments."""

    @get("/admin/market/turnover", share=QUESTION)
    def turnover(self, *, days: int = 30) -> o.Report:
        """Return the users' turnover on each of the last settled days, oldest first."""

    @get("/admin/monitoring/<subject>")
    def monitoring(
        self, subject: Literal["storage", "accounts", "capital", "performance", "orderbooks", "system"]
    ) -> o.Report:
        """Return the responding node's monitoring statistics for the category named by `subject`."""

    @get("/metrics")
    def metrics(self) -> bytes:
        """Return the responding node's metrics in Prometheus text format."""

    # Settlement

    @get("/admin/settlement/prices")
    def settlement_prices(self) -> o.SettlementPrices:
        """Return the price at which each instrument would be settled now."""

    @write("POST", "/admin/settlement/set-price")
    def set_settlement_price(
        self, instrument_id: str, settlement_price: m.Amount, *, trading_day: str | None = None
    ) -> m.Receipt:
        """Set an instrument's settlement price for `trading_day`, which must be the open day.

        Without the day, the request is rejected if another day could be meant.
        """

    @write("POST", "/admin/settlement/batch-set-prices")
    def set_settlement_prices(
        self, prices: Sequence[o.SettlementPrice], *, trading_day: str | None = None
    ) -> m.Receipt:
        """Set several settlement prices atomically. Give `trading_day`, as for `set_settlement_price`."""

    @write("POST", "/admin/settlement/remove-price")
    def remove_settlement_price(self, instrument_id: str, *, trading_day: str | None = None) -> m.Receipt:
        """Remove a settlement price that was set, so that the computed price applies. Give `trading_day`."""

    @post("/admin/settlement/preview")
    def preview_settlement(
        self,
        *,
        trading_day: str | None = None,
        prices: Sequence[o.SettlementPrice] = (),
        limit: int = 100,
        preview_token: str | None = None,
    ) -> o.SettlementPreview:
        """Preview the settlement: prices, account changes and liquidations. `prices` apply to the preview only."""

    @write("POST", "/admin/settlement/execute")
    def settle(self, trading_day: str, *, preview_token: str | None = None) -> o.Settlement:
        """Settle the current trading day. `trading_day` must name it, so that a retry cannot settle the next day too.

        On a large exchange, the result has the status "running" and settlement continues in the background.
        """

    @write("POST", "/admin/corrections/bust", share=QUESTION)
    def bust_trade(
        self,
        instrument_id: str,
        trade_id: str | int,
        reason: str,
        *,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> o.TradeBust:
        """Cancel a trade of the current trading day, reversing the positions, fees and profit of both sides."""

    @write("POST", "/admin/corrections/settlement")
    def correct_settlement(
        self,
        prices: Sequence[o.SettlementPrice],
        reason: str,
        *,
        trading_day: str | None = None,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> o.SettlementCorrection:
        """Correct prices of the last settlement, whose day you give as `trading_day`.

        If users have traded an instrument since, bust those trades first.
        """

    @get("/admin/settlement/history")
    def settlements(
        self, *, start_ns: int | None = None, end_ns: int | None = None, page: int = 1, page_size: int = 50
    ) -> o.SettlementPage:
        """List the settled days, newest first."""

    @get("/admin/settlement/result/<date>")
    def settlement(self, date: str) -> o.Settlement:
        """Return the result or progress of one day's settlement."""

    # Cluster

    @write("POST", "/admin/cluster/transfer")
    def transfer_leadership(self, target: str | None = None) -> dict[str, Any]:
        """Transfer leadership to `target`, by default the member with the most complete log."""

    @write("POST", "/admin/cluster/rules")
    def raise_rules(self, level: int | None = None) -> dict[str, Any]:
        """Permanently raise the cluster's rules level (the version of its trading rules) to `level`, by default the
        latest.

        Every member must support that level.
        """

    @write("POST", "/admin/cluster/members")
    def change_members(
        self,
        action: Literal["add", "remove", "replace"],
        *,
        name: str | None = None,
        node: dict[str, Any] | None = None,
        accept_history_loss: bool | None = None,
    ) -> dict[str, Any]:
        """Change the cluster membership: add `node`, remove the member `name`, or replace `name` with `node`.

        A member that may have the only copy of history rows can leave only with `accept_history_loss`.
        """
