"""Asks the other cluster members which release they run, and which version of the exchange's rules (rules level) they
support.

Raising the rules level is irreversible, so every member is asked first, through `GET /api/cluster`.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import msgspec
import trio

from api.base.ports import MemberHistory, MemberRules
from consensus.ports import Member
from node.exchange.levels import rules
from node.host.runtime import lazy_import
from qaexchange.bodies.admin.cluster import ScheduledBackups

if TYPE_CHECKING:
    import httpx

RESPONSE_TIMEOUT_S: Final = 2.0
BOOTSTRAP_WAIT_S: Final = 5.0  # time that a new cluster waits for members that are still starting
RETRY_S: Final = 0.1


class _Rules(msgspec.Struct, frozen=True):
    known: int


class _Data(msgspec.Struct, frozen=True):
    release: str
    rules: _Rules
    disk_room: str = ""
    role: str = ""
    backups: ScheduledBackups | None = None
    applied_index: int = 0
    membership_version: int = 0
    history_gaps: tuple[tuple[int, int], ...] = ()
    history_sources: tuple[str, ...] = ()
    history_fetching: bool = False
    keeps_up: bool = True
    stalls: tuple[str, ...] = ()
    settings: dict[str, str] | None = None


class _Response(msgspec.Struct, frozen=True):
    data: _Data


_decode: Final = msgspec.json.Decoder(_Response).decode


class MemberVersions:
    """An HTTP client that asks the other cluster members for their release and status. `trust` verifies their
    certificates if they use TLS.
    """

    def __init__(self, others: Callable[[], Sequence[Member]], trust: ssl.SSLContext) -> None:
        self._others = others
        self._trust = trust
        self.initial_level_max = rules.NEWEST.level  # a test exchange may lower it

    async def ask(self) -> list[MemberRules]:
        """Query the status of every other Raft member, including learners, and return the results in membership
        order.
        """
        others = list(self._others())
        if not others:
            return []
        await lazy_import.load("httpx")
        import httpx

        found: dict[str, MemberRules] = {}

        async def one(http: httpx.AsyncClient, member: Member) -> None:
            found[member.name] = await _ask(http, member)

        async with (
            httpx.AsyncClient(timeout=RESPONSE_TIMEOUT_S, trust_env=False, verify=self._trust) as http,
            trio.open_nursery() as nursery,
        ):
            for member in others:
                nursery.start_soon(one, http, member)
        return [found[member.name] for member in others]

    async def initial_rules_level(self) -> int:
        """Return the highest rules level that all members of a new cluster support.

        A member that does not respond in time is ignored: no data exists yet that an older release would have to read.
        """
        end = trio.current_time() + BOOTSTRAP_WAIT_S
        while True:
            responses = await self.ask()
            if trio.current_time() >= end or all(one.known for one in responses):
                return min([self.initial_level_max, *(one.known for one in responses if one.known)])
            await trio.sleep(RETRY_S)


async def _ask(http: httpx.AsyncClient, member: Member) -> MemberRules:
    import httpx

    try:
        response = await http.get(f"{member.api_url}/api/cluster")
        if response.status_code != 200:
            return MemberRules(member.name, problem=f"responds with HTTP status {response.status_code}")
        data = _decode(response.content).data
    except httpx.HTTPError as error:
        return MemberRules(member.name, problem=f"does not answer ({type(error).__name__})")
    except msgspec.MsgspecError, UnicodeDecodeError:
        return MemberRules(member.name, problem="did not respond like a qaexchange node")
    return MemberRules(
        member.name,
        data.release,
        data.rules.known,
        room=data.disk_room,
        leads=data.role == "leader",
        backups=data.backups,
        keeps_up=data.keeps_up,
        is_stalled=bool(data.stalls),
        settings=data.settings,
        history=MemberHistory(
            data.applied_index, data.membership_version, data.history_gaps, data.history_sources, data.history_fetching
        ),
    )
