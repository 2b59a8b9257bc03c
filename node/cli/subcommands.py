"""Helpers for declaring client commands: functions that take a client and return a result to print.

    @subcommand(app, "user_id username roles status")
    def list_(client: SyncClient, limit: Limit = 50) -> Rows:
        \"\"\"List all users.\"\"\"
        return pages(client.users, limit)

The command takes the function's parameters, plus `--config`, `--json` and `--as`. The result is printed as a table of
the named fields, as one field per line if none are named, or as JSON.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Final, Literal, get_args, get_origin

import msgspec
import typer
from rich.console import RenderableType
from typer.models import ArgumentInfo, OptionInfo

from api.base.schemas import coercion as coercion_schemas
from node.cli.cluster import RequestFailed
from node.cli.credentials import connected
from node.cli.numbers import decimal
from node.cli.options import AsOption, ConfigOption
from node.cli.output import Rows, format_value, show
from node.host.terminal.screen import console
from qaexchange import ClientError, Receipt, SyncClient
from qaexchange.calls import Period

PAGE_SIZE: Final = 200  # the API's maximum page size

AccountOption = Annotated[
    str | None,
    typer.Option("--account", "-a", metavar="ID", help="Account id or name; optional if you have only one account."),
]
Limit = Annotated[int, typer.Option("--limit", "-n", min=1, metavar="N", help="Maximum number of rows to show.")]
MoneyArgument = Annotated[Decimal, typer.Argument(parser=decimal, metavar="AMOUNT", help="Amount in yuan.")]
RequestId = Annotated[
    str | None,
    typer.Option("--id", metavar="ID", help="Idempotency key: a request repeated with the same id runs only once."),
]
Reason = Annotated[
    str, typer.Option("--reason", metavar="TEXT", help="Reason for the change, which is recorded with it.")
]

_COMMON: Final = (
    inspect.Parameter(
        "config",
        inspect.Parameter.KEYWORD_ONLY,
        default=None,
        annotation=ConfigOption,
    ),
    inspect.Parameter(
        "json",
        inspect.Parameter.KEYWORD_ONLY,
        default=False,
        annotation=Annotated[bool, typer.Option("--json", help="Print JSON, with all fields.")],
    ),
    inspect.Parameter("user_", inspect.Parameter.KEYWORD_ONLY, default=None, annotation=AsOption),
)


class Moved(Receipt, frozen=True, kw_only=True):
    """Receipt of a deposit, or of a withdrawal if the amount is negative."""

    account_id: str
    amount: Decimal
    balance: Decimal | None = None  # after the transfer; None if it could not be read

    def __str__(self) -> str:
        way = "deposited into" if self.amount > 0 else "withdrawn from"
        balance = "" if self.balance is None else f"; the balance is now {format_value('', self.balance)}"
        return f"{format_value('', abs(self.amount))} {way} {self.account_id}{balance}"


def moved(client: SyncClient, account_id: str, amount: Decimal, receipt: Receipt) -> Moved:
    """Add the amount and the new balance to the receipt of a deposit or withdrawal, so that the user notices a typo at
    once.

    The money has already been transferred, so a failure to read the balance is ignored.
    """
    done = Moved(**msgspec.structs.asdict(receipt), account_id=account_id, amount=amount)
    try:
        return msgspec.structs.replace(done, balance=Decimal(client.account(account_id).balance))
    except ClientError:
        return done


def subcommand(
    app: typer.Typer,
    columns: str = "",
    *,
    draw: Callable[[Any], RenderableType] | None = None,
    draws: type = object,
    known: bool = True,
    timeout_s: float = 10.0,
) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Register a function as a CLI command that calls a running exchange.

    Results of the type `draws` are rendered by the function `draw` instead of the default.
    With `known=False`, the command does not log in.
    """

    def declare(function: Callable[..., Any]) -> Callable[..., Any]:
        signature = inspect.signature(function, eval_str=True)
        own = [_in_any_case(one.replace(kind=one.KEYWORD_ONLY)) for one in list(signature.parameters.values())[1:]]
        has_id = any(one.annotation == RequestId for one in own)

        def run(config: Path | None, json: bool, user_: str | None = None, **arguments: Any) -> None:
            with connected(config, known=known, user=user_, timeout_s=timeout_s, has_id_option=has_id) as client:
                answer = function(client, **arguments)
                if hasattr(answer, "follow"):  # a live view, which runs until interrupted
                    answer.follow(as_json=json)
            if draw is not None and isinstance(answer, draws) and not json:
                console().print(draw(answer))
            else:
                show(answer, columns.split(), as_json=json)

        run.__signature__ = signature.replace(parameters=[*own, *(_COMMON if known else _COMMON[:2])])  # type: ignore[attr-defined]
        run.__doc__, run.__annotations__ = function.__doc__, {}
        app.command(function.__name__.strip("_").replace("_", "-"))(run)
        return function

    return declare


def _period(text: str) -> str:
    """Parse a K-line period such as `1m`, `60` or `1D`. Raises typer.BadParameter."""
    found, unknown = coercion_schemas.coerce(text, Period)
    if unknown:
        raise typer.BadParameter(unknown[0])
    return str(found)


def _in_any_case(parameter: inspect.Parameter) -> inspect.Parameter:
    """Make a parameter with literal choices case-insensitive."""
    annotation = parameter.annotation
    kind, *more = get_args(annotation) if get_origin(annotation) is Annotated else [annotation]
    literals = [one for one in (kind, *get_args(kind)) if get_origin(one) is Literal]
    if not literals:
        return parameter
    infos = [one for one in more if isinstance(one, OptionInfo | ArgumentInfo)] or [typer.Option()]
    if kind == Period:  # needs its own parser: `M` means month in other tools
        infos[0].parser, infos[0].metavar = _period, "|".join(get_args(Period))
        return parameter.replace(annotation=Annotated[str, infos[0]])
    infos[0].case_sensitive = False
    return parameter.replace(annotation=Annotated[kind, infos[0]])


def group(text: str) -> typer.Typer:
    """Return an empty command group with the given help."""
    return typer.Typer(add_completion=False, help=text, no_args_is_help=True)


def own_account(client: SyncClient, id_or_name: str | None) -> str:
    """Return the id of the given account, or else of the user's only one. Raises RequestFailed."""
    if id_or_name is not None:
        return _account_id(client, id_or_name)
    found = [account.account_id for account in client.accounts()]
    if len(found) == 1:
        return found[0]
    if not found:
        raise RequestFailed("you have no account yet; open one with `qaexchange account open NAME`")
    raise RequestFailed(f"you have {len(found)} accounts; name one with --account: {', '.join(found)}")


def _account_id(client: SyncClient, id_or_name: str) -> str:
    """Return the id of the user's account with this name. Any other text is left for the exchange to look up."""
    if id_or_name.startswith("ACC_"):
        return id_or_name
    account_ids = [account.account_id for account in client.accounts() if account.account_name == id_or_name]
    if len(account_ids) > 1:
        raise RequestFailed(
            f"you have {len(account_ids)} accounts named {id_or_name!r}; give an id: {', '.join(account_ids)}"
        )
    return account_ids[0] if account_ids else id_or_name


def pages(ask: Callable[..., Any], limit: int, *args: Any, **filters: Any) -> Rows:
    """Fetch the first `limit` items of a paginated list."""
    rows = Rows([], 0)
    for number in range(1, 2 + limit // PAGE_SIZE):
        page = ask(*args, page=number, page_size=min(limit, PAGE_SIZE), **filters)
        rows.items += page.items
        rows.total = page.total
        if len(rows.items) >= min(limit, rows.total) or not page.items:
            break
    del rows.items[limit:]
    return rows
