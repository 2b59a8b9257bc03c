"""User name lookup in any spelling, and checks that a new name cannot be mistaken for an existing one.

The exchange compares names exactly, and names stored by earlier releases cannot change. Names are therefore normalized
here before a command is proposed. Lookup tries the exact name first, then other spellings.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

import trio

from api.access.identity.lookalikes import mixed_scripts, skeleton
from api.access.identity.normalization import canonical_name, normalize_name
from api.base.errors import Refused
from api.base.id_order import batch_after
from node.exchange import rejects
from node.exchange.identity.users import User
from node.exchange.machine import Machine

SLICE: Final = 500  # users indexed without yielding: 3 ms
# Ids of users, accounts, orders and so on. `_AS_DIGITS` catches lookalikes such as O for 0 and l for 1.
_ID: Final = re.compile(r"u[0-9]{8,}|acc_[0-9]{8,}|[acolr][0-9]{10,}")
_AS_DIGITS: Final = str.maketrans("oilI|", "01111")


class Names:
    """A lazily built index for finding users by other spellings and lookalikes of their names.

    A normalized form of a name is stored only if it differs from the name itself.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._indexed = 0  # the number of the last user that was indexed
        self._same: dict[str, list[User]] = {}  # by `canonical_name`
        self._alike: set[str] = set()

    async def find(self, name: str) -> User | None:
        """Find a user by name, ignoring differences in letter case and Unicode form. Return None if there is no such
        user, or more than one.
        """
        machine = self._machine
        user = machine.usernames.get(name)
        if user is not None:
            return user
        await self._index()
        same = canonical_name(name)
        found = [*self._same.get(same, ())]
        if same in machine.usernames:
            found.append(machine.usernames[same])
        return found[0] if len(found) == 1 else None

    async def for_registration(self, name: str, request_id: str) -> str:
        """Validate the user name in a registration and return it normalized. If this is a retry of a registration with
        the same `request_id`, return the name that was stored then.

        Call this again after any wait, just before proposing the command. Raises Refused.
        """
        known = await self.find(name)
        if known is not None:
            if request_id and known.registration_id == request_id:
                return known.username
            raise Refused(rejects.USERNAME_TAKEN, f"username {name!r}", zh=name)
        try:
            written = normalize_name(name)
        except ValueError as error:
            raise _bad(name, str(error)) from None
        if scripts := mixed_scripts(written):
            raise _bad(name, f"the name mixes the scripts {', '.join(scripts)}; use only one, or Latin with Chinese")
        if reads_like_an_id(written):
            raise _bad(name, "the name looks like a user id or an account id")
        usernames = self._machine.usernames
        if any(text in usernames or text in self._same or text in self._alike for text in _lookalike_forms(written)):
            raise Refused(
                rejects.USERNAME_TAKEN,
                f"username {name!r} looks like another user's name",
                zh=f"“{name}”与已有用户名过于相似",
            )
        return written

    async def _index(self) -> None:
        """Add the users registered since the last call to the name index. Entries are never removed, because a deleted
        user keeps the name.
        """
        while True:
            batch, self._indexed = batch_after(self._machine.users, "U", self._indexed, SLICE)
            if not batch:
                return
            for user in batch:
                self._take(user)
            await trio.lowlevel.checkpoint()

    def _take(self, user: User) -> None:
        name = user.username
        same = canonical_name(name)
        if same != name:
            self._same.setdefault(same, []).append(user)
        self._alike.update(text for text in _lookalike_forms(name) if text not in (name, same))


class NewNames:
    """The names of users who are about to be created together, and so are not yet known to `Names`."""

    def __init__(self) -> None:
        self._forms: set[str] = set()

    def add(self, name: str) -> bool:
        """Add a name and return True, unless it could be mistaken for one that was added before."""
        with suppress(ValueError):  # its registration fails anyway
            name = normalize_name(name)
        forms = _lookalike_forms(name)
        if not self._forms.isdisjoint(forms):
            return False
        self._forms.update((name, *forms))
        return True


def reads_like_an_id(name: str) -> bool:
    """Return True if a user name looks like a user id or an account id, and could be mistaken for one.

    >>> [reads_like_an_id(name) for name in ("u00000002", "UO0OOOOOl", "acc_00000001", "U2", "uli")]
    [True, True, True, False, False]
    """
    text = canonical_name(name)
    head = 4 if text.startswith("acc_") else 1
    return _ID.fullmatch(text[:head] + text[head:].translate(_AS_DIGITS)) is not None


def _lookalike_forms(name: str) -> tuple[str, ...]:
    """Return the normalized forms of a user name that are used to detect lookalikes. Two names that share one of these
    forms count as lookalikes.
    """
    same = canonical_name(name)
    return same, skeleton(name), skeleton(same)


def _bad(name: str, why: str) -> Refused:
    return Refused(
        rejects.BAD_USER_PARAMETERS,
        f"username {name!r}: {why}",
        zh="用户名只能包含字母、汉字、数字和半角标点，不能混用多种文字，也不能形似编号",
    )
