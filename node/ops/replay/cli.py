"""`qaexchange replay lobster DIR`: replays a recorded NASDAQ day through the public client and reports differences.

Exit status: 0 for no differences, 1 for differences or a failed replay, 2 for an invalid configuration.
"""

from __future__ import annotations

import json as json_text
import ssl
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Annotated

import trio
import typer
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn, TimeRemainingColumn

from node.host.config.loader import find_config, load_config
from node.host.security import client_tls
from node.host.terminal.screen import console
from node.host.terminal.tables import Sheet
from node.ops.lobster import Day, LobsterError, open_day
from node.ops.local.cluster import LocalCluster
from node.ops.replay import instrument
from node.ops.replay.accounts import ACCOUNTS_MAX, ACCOUNTS_MIN, AccountAllocator, NoAccountError
from node.ops.replay.errors import ReplayError
from node.ops.replay.instrument import INSTRUMENT_ID
from node.ops.replay.run import Outcome, Replay
from node.ops.replay.sessions import open_sessions
from qaexchange import ClientError, NotFound, TrioClient

BATCH_MAX = 100
CLUSTER_TIMEOUT_S = 5.0
CLEAR_TIMEOUT_S = 30.0
DIFFERENCES_SHOWN = 10

app = typer.Typer(help="Replay recorded order flow against a cluster and check the results.", no_args_is_help=True)


@app.callback()
def _replay() -> None:
    """Replay recorded order flow against a cluster and check the results."""


@app.command()
def lobster(
    directory: Annotated[
        Path, typer.Argument(metavar="DIR", help="Directory with the day's LOBSTER message and order book files.")
    ],
    limit: Annotated[
        int | None, typer.Option("--limit", min=1, metavar="N", help="Replay only the first N recorded events.")
    ] = None,
    start_cluster: Annotated[
        bool, typer.Option("--start-cluster", help="Run the replay on a temporary three-node cluster.")
    ] = False,
    config: Annotated[
        Path | None,
        typer.Option(
            "--config",
            metavar="FILE",
            help="Path to cluster.toml; with --start-cluster, it is the template for the temporary cluster.",
        ),
    ] = None,
    accounts: Annotated[
        int,
        typer.Option(
            "--accounts",
            min=ACCOUNTS_MIN,
            max=ACCOUNTS_MAX,
            metavar="N",
            help="Number of accounts among which the recorded orders are distributed.",
        ),
    ] = 100,
    batch: Annotated[
        int,
        typer.Option(
            "--batch",
            min=1,
            max=BATCH_MAX,
            metavar="N",
            help="Maximum number of orders and cancels to send in one WebSocket frame.",
        ),
    ] = BATCH_MAX,
    json: Annotated[bool, typer.Option("--json", help="Print the result as JSON.")] = False,
) -> None:
    """Replay a trading day in LOBSTER format. Exits with status 0 only if there are no differences.

    Every execution must hit the recorded resting order, and the book must match the recorded ten levels after every
    event.
    """
    outcome = trio.run(_run, directory, limit, start_cluster, config, accounts, batch, json)
    if json:
        typer.echo(json_text.dumps(outcome.as_dict(), indent=1))
    else:
        _show(outcome)
    raise typer.Exit(0 if outcome.zero else 1)


async def _run(
    directory: Path, limit: int | None, start_cluster: bool, config: Path | None, accounts: int, batch: int, quiet: bool
) -> Outcome:
    allocator = AccountAllocator(accounts)
    try:
        day = await trio.to_thread.run_sync(open_day, directory, limit)
        async with _cluster(start_cluster, config) as (urls, trust):
            await _check_market(urls, trust, start_cluster)
            async with open_sessions(urls, allocator, trust) as sessions:
                with _progress(day, quiet) as progress:
                    replay = Replay(sessions, allocator, batch, progress)
                    try:
                        return await replay.run(day.steps)
                    finally:
                        with trio.move_on_after(CLEAR_TIMEOUT_S, shield=True):
                            await sessions.clear()
    except* (LobsterError, NoAccountError) as group:
        raise ReplayError(str(_first(group))) from None
    except* ClientError as group:
        raise ReplayError(f"a replay request to the cluster failed: {_first(group)}") from None


def _first(group: BaseExceptionGroup[Exception]) -> BaseException:
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


@asynccontextmanager
async def _cluster(start: bool, config: Path | None) -> AsyncIterator[tuple[list[str], ssl.SSLContext]]:
    """Yield the node URLs and client TLS context of the configured cluster, or of a temporary one."""
    if not start:
        loaded = load_config(find_config(config))
        yield [node.api_url for node in loaded.nodes], client_tls.trust(loaded)
        return
    with tempfile.TemporaryDirectory(prefix="qaexchange-replay-") as folder:
        cluster = LocalCluster.temporary(Path(folder), base=config, instruments=[instrument.table()])
        async with cluster:
            await cluster.wait_until_ready()
            yield [node.api_url for node in cluster.config.nodes], client_tls.trust(cluster.config)


async def _check_market(urls: list[str], trust: ssl.SSLContext, fresh: bool) -> None:
    """Check that the instrument for the replay is listed and its order book is empty. Raises ReplayError.

    The API requires a login for this, so a throwaway user is registered.
    """
    deadline = trio.current_time() + CLUSTER_TIMEOUT_S
    async with TrioClient(urls, timeout_s=CLUSTER_TIMEOUT_S, ssl_context=trust) as client:
        try:
            await _log_in(client)
            while True:
                try:
                    await client.instrument(INSTRUMENT_ID)
                    break
                except NotFound:
                    # A new cluster lists its instruments shortly after it becomes ready.
                    if not fresh or trio.current_time() > deadline:
                        raise
                    await trio.sleep(0.05)
            book = await client.orderbook(INSTRUMENT_ID, depth=1)
        except NotFound:
            raise ReplayError(
                f"{INSTRUMENT_ID} is not listed on this cluster; add this to its cluster.toml, or use --start-cluster:"
                f"\n\n{instrument.TOML}"
            ) from None
        except ClientError as error:
            raise ReplayError(
                f"no cluster answers at {', '.join(urls)} ({error}); "
                "start one with `qaexchange up`, or use --start-cluster"
            ) from None
    if book.bids or book.asks:
        raise ReplayError(
            f"the book of {INSTRUMENT_ID} is not empty, because of other traders or an interrupted replay: cancel "
            "those orders, or use --start-cluster"
        )


async def _log_in(client: TrioClient) -> None:
    from node.host.runtime import entropy

    username, password = f"replay-{entropy.random_bytes(4).hex()}-observer", entropy.random_password()
    await client.register(username, password)
    await client.login(username, password)


@contextmanager
def _progress(day: Day, quiet: bool) -> Iterator[Callable[[int], None]]:
    """Show a progress bar on stderr, unless `quiet` is set or stderr is not a terminal."""
    console = Console(stderr=True)
    columns = (
        TextColumn("replaying"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn(), TimeRemainingColumn(),
    )  # fmt: skip
    with Progress(*columns, console=console, disable=quiet or not console.is_terminal) as bar:
        task = bar.add_task("events", total=day.rows)
        yield lambda row: bar.update(task, completed=row - day.first_row + 1)


def _show(outcome: Outcome) -> None:
    tally = outcome.tally
    lines: list[tuple[str, str]] = []

    def row(name: str, value: str) -> None:
        lines.append((name, value))

    p50, p99 = outcome.latency_ms(50), outcome.latency_ms(99)
    row("recorded events", f"{outcome.rows:,} books checked in {outcome.elapsed_s:,.1f} s")
    row("sent", f"{tally.orders:,} orders, {tally.cancels:,} cancels, {tally.reductions:,} reductions")
    row("by", f"{outcome.accounts:,} accounts of {outcome.users:,} users in {outcome.frames:,} frames")
    row("rate", f"{outcome.per_second(outcome.commands) or 0:,.0f} commands/s, "
                f"{outcome.per_second(tally.orders) or 0:,.0f} orders/s")  # fmt: skip
    row("acknowledged after", "-" if p50 is None else f"p50 {p50:.2f} ms, p99 {p99:.2f} ms")
    row("executions against the recorded order", f"{tally.fills_equal:,} of {tally.fills:,}")
    row("trading orders as recorded", f"{tally.trading_orders_equal:,} of {tally.trading_orders:,}")
    row("ten-level books as recorded", f"{tally.books_equal:,} of {tally.books:,}")
    row("published books as rebuilt", f"{tally.published_equal:,} of {tally.published:,}")
    if outcome.reconnects or outcome.book_breaks:
        row("reconnects, broken book messages", f"{outcome.reconnects}, {outcome.book_breaks}")
    screen = console()
    screen.print(Sheet(lines))
    screen.print("zero differences" if outcome.zero else f"{tally.different:,} differences", style="bold")
    for text in tally.differences[:DIFFERENCES_SHOWN]:
        screen.print(f"  {text}", soft_wrap=True)
