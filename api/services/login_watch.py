"""Acts on the logins that end without a request: by age, by idleness, or with the key that signed their tokens.

Every protocol reports its open connections to `Tokens.hear`. This task closes those whose login has ended, in the same
way as a revocation does, and replicates the end of idle logins.
"""

from __future__ import annotations

from typing import Final

import trio

from api.access.identity.tokens import Tokens
from api.context.parts import ApiContext
from consensus.errors import ConsensusError
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected

CHECK_S: Final = 1.0


async def run(context: ApiContext, tokens: Tokens) -> None:
    while True:
        await trio.sleep(CHECK_S)
        if user_ids := tokens.take_lapsed_users():
            context.hub.revoke(user_ids)
        if not await _record_idle_logins(context, tokens):
            tokens.idle.is_recorded = False


async def _record_idle_logins(context: ApiContext, tokens: Tokens) -> bool:
    """Return False if it has to be tried again."""
    for command in tokens.idle.take_commands():
        try:
            (receipt,) = await context.replica.submit([encode_command(command)])
        except ConsensusError:
            return False
        if isinstance(receipt.result[0], CommandRejected):
            return False
    return True
