"""`qaexchange market follow`: play the ticks of a CTP market data front on the exchange."""

from __future__ import annotations

import os
import re
import signal
from pathlib import Path
from typing import Annotated, Final, NoReturn

import typer

from api.base.schemas.live import SILENCE_S, SILENCE_S_MAX
from node.cli import credentials
from node.cli.options import AsOption, ConfigOption
from node.cli.subcommands import group
from node.host.errors import OperatorError
lazy from node.host.runtime import logs
lazy from node.prices.live.ctp_feed import CtpFeed, FeedLogin
lazy from node.prices.live.ctp_library import MarketDataApi
lazy from node.prices.live.follower import LiveMarket

app = group("")

PASSWORD: Final = "QAEXCHANGE_FEED_PASSWORD"  # noqa: S105 (the name of a variable)
_FRONT: Final = re.compile(r"tcp://[\w.-]{1,200}:\d{1,5}", re.ASCII)


class _Terminated(SystemExit):
    """Raised on SIGTERM. A reboot sends that signal too, so it does not mean that live prices are no longer wanted."""


def _terminate(number: int, _frame: object) -> NoReturn:
    raise _Terminated(128 + number)


@app.command()
def follow(
    front: Annotated[
        list[str],
        typer.Option("--front", metavar="tcp://HOST:PORT", help="Your broker's market data front. Can be repeated."),
    ],
    contracts: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[CONTRACT]...", help="Contracts or products, such as rb2705 or au; default: all listed."
        ),
    ] = None,
    broker: Annotated[str, typer.Option("--broker", metavar="ID", help="BrokerID, if the front needs a login.")] = "",
    feed_user: Annotated[
        str,
        typer.Option(
            "--user", metavar="ID", help=f"UserID at the broker. Its password is asked for, or is ${PASSWORD}."
        ),
    ] = "",
    save: Annotated[
        Path | None, typer.Option("--save", metavar="DIR", help="Also record the ticks here, for `backtest --play`.")
    ] = None,
    silence: Annotated[
        int,
        typer.Option(
            "--silence",
            metavar="SECONDS",
            min=1,
            max=SILENCE_S_MAX,
            help="Withdraw the quotes after so long without any tick in trading hours.",
        ),
    ] = SILENCE_S,
    any_time: Annotated[
        bool, typer.Option("--any-time", help="Play ticks whatever their date and time, as a test feed needs.")
    ] = False,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Play live prices from a CTP market data front until Ctrl-C. It opens no trading connection."""
    for address in front:
        if not _FRONT.fullmatch(address):
            raise typer.BadParameter("use tcp://HOST:PORT", param_hint="--front")  # it might contain a password
    api = MarketDataApi()
    logs.configure("follow", "INFO")
    with credentials.connected(config, user=user) as client:
        password = os.environ.get(PASSWORD)
        if password is None:
            password = credentials.ask_password(f"the broker's password for {feed_user}") if feed_user else ""
        for name, value, most in (("--broker", broker, 10), ("--user", feed_user, 15), ("the password", password, 40)):
            if len(value.encode()) > most:
                raise OperatorError(f"{name} is too long; CTP allows {most} bytes")
        try:
            market = LiveMarket(client, contracts or (), silence_s=silence, save=save, any_time=any_time)
        except ValueError as error:
            raise OperatorError(str(error)) from None
        except OSError as error:
            raise OperatorError(f"--save {save}: {error.strerror}") from None
        signal.signal(signal.SIGTERM, _terminate)
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a script's background job would ignore it
        try:
            with market:
                if any(one.simulated for one in client.instruments(live=True)):
                    typer.echo("This exchange has had generated prices; its charts will mix both.", err=True)
                CtpFeed(api, FeedLogin(front, broker, feed_user, password), market).run()
        except KeyboardInterrupt:
            typer.echo("Stopped, and withdrew the quotes.", err=True)
        except _Terminated:
            typer.echo(
                "Stopped by SIGTERM. The exchange waits for the feed to return, and alerts if it does not. "
                "To end live prices, use Ctrl-C or SIGINT.",
                err=True,
            )
