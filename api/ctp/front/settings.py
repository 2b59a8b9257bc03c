"""The options of a front."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class FrontSettings:
    """The settings of a CTP front.

    * `strict`: behave as a broker's production system does, where that is less convenient.
    * `secret`: accept only programs that have this secret, and trade for them in `account_id` with the front's own
      login, whatever credentials they send. Without it, each program logs in as a user of the exchange.
    * `alias`: returns the loopback address that stands for a program's IPv4 address at nodes on this machine.
    """

    strict: bool = False
    secret: str = field(default="", repr=False)
    account_id: str = ""
    alias: Callable[[str], str] | None = None
