"""The options and error messages that `qaexchange backtest` and `qaexchange run` share."""

from __future__ import annotations

import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Annotated, Literal

import typer

from node.host.errors import ConfigError, OperatorError
from qaexchange import ClientError
from qaexchange.strategy import StrategyError

StrategyFile = Annotated[
    str,
    typer.Argument(
        metavar="FILE[:CLASS]", help="Python file with a subclass of qaexchange.Strategy or of a vn.py template."
    ),
]
SetOption = Annotated[
    list[str] | None, typer.Option("--set", metavar="NAME=VALUE", help="Change a parameter; repeat for several.")
]
TradeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--trade",
        metavar="CONTRACT",
        help="Contract or product to trade, instead of the strategy's own; repeat for several.",
    ),
]
AdjustOption = Annotated[
    Literal["difference", "ratio"] | None,
    typer.Option("--adjust", help="Remove the gaps at rolls from the prices that a vn.py template sees."),
]


def assignments(option: str, texts: Sequence[str] | None) -> dict[str, str]:
    found: dict[str, str] = {}
    for text in texts or ():
        name, equals, value = text.partition("=")
        if not equals or name in found:
            raise typer.BadParameter(f"{text!r} must have the form NAME=VALUE, once for each name", param_hint=option)
        found[name] = value
    return found


@contextmanager
def strategy_errors() -> Iterator[None]:
    """Print the traceback of an exception in a strategy, from its first frame on."""
    try:
        yield
    except StrategyError as error:
        raise ConfigError(str(error)) from None
    except OperatorError, ClientError:
        raise
    except Exception as error:
        frames = error.__traceback__
        ours = ("node.", "api.", "qaexchange.", "contextlib")
        while frames and frames.tb_frame.f_globals.get("__name__", "").startswith(ours):
            frames = frames.tb_next
        if frames is None and not isinstance(error, SyntaxError):
            raise
        traceback.print_exception(type(error), error, frames)
        raise typer.Exit(1) from None
