"""Runs test clients on an existing cluster, with or without a file of faults, and records the results."""

from __future__ import annotations

import shlex
import signal
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from pathlib import Path
from typing import Final

import trio
from msgspec.structs import replace

from chaos.attach.cluster import has_another_cluster, raft_settings
from chaos.attach.faults import Injector, NotHealed
from chaos.attach.file import FaultFile
from chaos.attach.logs import LogDownloader, remote_nodes
from chaos.faults import NotInjected
from chaos.load.traffic import Attached, Stuck, Traffic, Watcher, traffic
from chaos.records import directory
from chaos.records.directory import Run
from chaos.records.history import History, Unchecked
from chaos.run import COMMAND, recorded
from chaos.workload import Size
from node.host.config.loader import ClusterConfig
from node.host.security import client_tls
from node.host.status.cluster_status import NodeView, StatusPoller, problems
from qaexchange import TrioClient

NEEDS_ADMIN: Final = "logs on other machines need an administrator; add --as admin"


async def run_on_cluster(
    config: ClusterConfig,
    seconds: float,
    seed: int,
    to: Path,
    watcher: Watcher | None = None,
    admin_token: str = "",
    file: FaultFile | None = None,
    on_unhealed: Callable[[str], None] = lambda _: None,
) -> Run:
    """Let test clients trade for `seconds`, or until the file's faults are over if that is later.

    `config` comes from `chaos.attach.cluster`. The nodes' Raft logs are read from their data directories on this
    machine. With an administrator's token, the other logs are downloaded.

    KeyboardInterrupt is re-raised after healing and saving. `on_unhealed` is told of a failed heal even if the results
    cannot be saved.
    """
    views: list[NodeView] = []
    injector: Injector | None = None

    async def act(watched: Watcher) -> None:
        nonlocal injector
        if file is not None:
            (to / directory.SCENARIO).write_text(file.text, "utf-8", newline="")
        async with StatusPoller(config) as poller:
            overview = await poller.look()
            if has_another_cluster(overview):  # the confirmation may have taken long
                raise NotInjected(f"nothing was done: {problems(overview.results)}")
            views.extend(overview.views)
            if file is None:
                trading = _trading(config, _size(config, admin_token), seed, to, watched, admin_token)
                async with trading, _cancelled_by_signals():
                    await trio.sleep(seconds)
                return
            injector = Injector(config, file, poller, to, seed)
            await injector.require_whole()
            size = _size(config, admin_token, file.pause_ms / 1000)
            trading = _trading(config, size, seed, to, watched, admin_token)
            await _trade_through_faults(trading, injector, poller, seconds)

    try:
        await recorded(_described(config, seconds, seed, file), to, act, watcher)
    finally:
        unhealed = "" if injector is None else injector.unhealed
        try:
            if (to / directory.RUN).exists():
                release = " and ".join(sorted({view.release for view in views}))
                run = replace(directory.load_run(to), release=release, raft=raft_settings(views), unhealed=unhealed)
                directory.save(to, run)
        finally:
            if unhealed:
                on_unhealed(unhealed)
    return directory.load_run(to)


async def _trade_through_faults(
    trading: AbstractAsyncContextManager[Traffic], injector: Injector, poller: StatusPoller, seconds: float
) -> None:
    """If the faults end early but the cluster still commits, finish the load and collect the logs before raising."""
    failure = None
    try:
        async with trading as running:
            try:
                async with _cancelled_by_signals():
                    await injector.run(running, seconds)
            except* NotHealed:
                raise
            except* (NotInjected, Stuck) as group:
                if not (await poller.look()).can_commit:
                    raise
                failure = group
    except* Stuck:
        if failure is None:  # otherwise this only repeats that a node is missing
            raise
    if failure is not None:
        raise failure


def _described(config: ClusterConfig, seconds: float, seed: int, file: FaultFile | None) -> Run:
    words = ["--config", str(config.path), "--seed", str(seed)]
    if seconds:
        words += ["--duration", f"{seconds:g}"]
    if file is None:
        description = f"Clients trade for {seconds:g} seconds on a running cluster. Other tools may inject faults."
    else:
        words.insert(0, str(file.path))
        description = f"The faults of {file.path.name}, in order: {', '.join(fault.name for fault in file.faults)}."
    return Run(
        scenario=directory.ATTACHED,
        name=f"cluster {config.id}",
        what=description,
        seed=seed,
        command=shlex.join([*COMMAND, "attach", *words]),
        unused_checks=(),
        hosts={node.name: str(node.api) for node in config.nodes},
    )


def _size(config: ClusterConfig, admin_token: str, pause_s: float = Size.pause_s) -> Size:
    if config.accounts.self_service_funding:
        return Size(pause_s=pause_s, busy=True)
    return Size(savers=Size.savers if admin_token else 0, pause_s=pause_s, busy=True, by_admin=True)


@asynccontextmanager
async def _trading(
    config: ClusterConfig, size: Size, seed: int, to: Path, watched: Watcher, admin_token: str
) -> AsyncIterator[Traffic]:
    """Run the test clients until the block ends, and collect the nodes' logs meanwhile."""
    trust = client_tls.trust(config)
    remote = remote_nodes(config)
    urls = [node.api_url for node in config.nodes]
    admin = TrioClient(urls, timeout_s=60, ssl_context=trust)
    logs = LogDownloader(remote if admin_token else [], admin, trust, to)

    async def finish(history: History) -> None:
        for reason in await logs.finish():
            history.write(Unchecked(history.now(), reason))
        if remote and not admin_token:
            history.write(Unchecked(history.now(), NEEDS_ADMIN))

    async with aclosing(logs), admin:
        if admin_token:
            admin.use_token(admin_token)
        missing = await logs.start() if admin_token else [NEEDS_ADMIN for _ in remote]
        if len(missing) == len(config.nodes):
            raise NotInjected(f"a run without a log cannot pass, so none began: {'; '.join(dict.fromkeys(missing))}")
        attached = Attached(admin if admin_token else None, logs.run, finish, remote)
        async with traffic(config, urls, to, seed, size, watched, attached) as running:
            for reason in _missing_clients(config, size):
                running.history.write(Unchecked(running.history.now(), reason))
            yield running


def _missing_clients(config: ClusterConfig, size: Size) -> Iterator[str]:
    """Say why some checks will have no evidence."""
    if not size.savers:
        yield "the search for a linearizable order needs deposits; add --as admin"
    if all(node.fix is None for node in config.nodes):
        yield "FIX was not checked, because no node has a FIX address"
    yield "overload and per-user limits were not checked, because attach does not flood a cluster"


@asynccontextmanager
async def _cancelled_by_signals() -> AsyncIterator[None]:
    """Cancel the block at a signal, and raise KeyboardInterrupt only once it has ended, with its heal."""
    numbers = [signal.SIGINT, signal.SIGTERM, signal.SIGQUIT]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under nohup
        numbers.append(signal.SIGHUP)
    listening = trio.CancelScope(shield=True)  # later signals are dropped, for as long as the heal takes
    is_interrupted = False

    async def listen(signals: AsyncIterator[int], block: trio.CancelScope) -> None:
        nonlocal is_interrupted
        with listening:
            async for _ in signals:
                is_interrupted = True
                block.cancel()

    with trio.open_signal_receiver(*numbers) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen, signals, nursery.cancel_scope)
            try:
                yield
            finally:
                listening.cancel()
    if is_interrupted:
        raise KeyboardInterrupt
