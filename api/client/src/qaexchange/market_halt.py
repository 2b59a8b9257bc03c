"""The client call that ends a halt of the whole market. It names the halt, so that its retry ends no later one."""

from __future__ import annotations

from qaexchange.admin import MarketHalt
from qaexchange.codec import decode, encode
from qaexchange.operation import Caller
from qaexchange.retry import Flow, Request


def resume_market(caller: Caller, *, halted_index: int | None = None) -> Flow[MarketHalt]:
    """End the halt of the whole market. A contract that was suspended by itself stays suspended.

    `halted_index` names the halt, by default the one in force now. Raises Conflict if another halt has replaced it.
    """
    asked = "resume market"
    if halted_index is None:
        done = yield from caller.send(Request("GET", "/admin/market/halt", asked))
        halted_index = decode(done.data, MarketHalt, asked).halted_index or 0
    body = encode({"halted_index": halted_index})
    done = yield from caller.send(Request("POST", "/admin/market/resume", asked, body, mutating=True))
    return decode(done.data, MarketHalt, asked)
