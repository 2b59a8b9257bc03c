"""A node of any release that also creates the benchmark's users, because hashing their passwords would take too long.

When the file `wanted` appears in the directory that `VARIABLE` names, the leader commits that many users with a funded
account each, and writes their tokens and account ids to `logins`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from typing import Any, Final

import trio

from node.cli import main

VARIABLE: Final = "QAEXCHANGE_BENCH_USERS"
BATCH: Final = 200
NO_PASSWORD: Final = "$2b$10$" + "." * 53
FUNDS: Final = 10**13  # money units
TRIO_RUN: Final = trio.run


async def enrol(services: Any) -> None:
    from node.exchange.codec import encode_command
    from node.exchange.commands import Command, Deposit, OpenAccount, RegisterUser
    from node.exchange.types import Role

    async def commit(commands: Iterable[Command]) -> list[Any]:
        return [one.result[0] for one in await services.context.replica.submit(list(map(encode_command, commands)))]

    folder, lines = trio.Path(os.environ[VARIABLE]), []
    while not await (folder / "wanted").exists():  # noqa: ASYNC110
        await trio.sleep(0.2)
    if not services.leadership.leads:
        return
    numbers = range(int(await (folder / "wanted").read_text()))
    for first in numbers[::BATCH]:
        users = await commit(RegisterUser(f"user{n}", NO_PASSWORD, int(Role.TRADER)) for n in numbers[first:][:BATCH])
        accounts = await commit(OpenAccount(user.user_id, "main", 0) for user in users)
        await commit(Deposit(account.account_id, FUNDS) for account in accounts)
        for user, account in zip(users, accounts, strict=True):
            token, _ = services.tokens.issue(services.context.machine.users[user.user_id])
            lines.append(f"{token} {account.account_id}\n")
            await trio.lowlevel.checkpoint()  # signing a whole batch could delay heartbeats until an election
    await publish(folder / "logins", "".join(lines))


async def publish(path: trio.Path, text: str) -> None:
    """Write a file that another process waits for."""
    await path.with_suffix(".new").write_text(text)
    await path.with_suffix(".new").rename(path)


def run_with_enrolment(*arguments: Any, **options: Any) -> Any:
    """Stand in for `trio.run`. By then the node has loaded its compiled modules, so its server may be imported."""
    from node.server.app import serve_api

    server: Any = sys.modules[serve_api.__module__]  # its name depends on the release
    create = server.services_for

    def services_for(context: Any) -> Any:
        services = create(context)
        trio.lowlevel.spawn_system_task(enrol, services)
        return services

    server.services_for = services_for
    return TRIO_RUN(*arguments, **options)


if __name__ == "__main__":
    trio.run = run_with_enrolment
    raise SystemExit(main())
