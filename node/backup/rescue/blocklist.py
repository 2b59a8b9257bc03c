"""The commands that a node rejects instead of logging them, because they once stopped the cluster.

Only a leader consults its list, before it writes an entry. The list is therefore not part of the replicated state, and
nodes may disagree about it.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from pathlib import Path
from typing import Final

from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import RejectCommand
from node.host.errors import IdentityError
from storage import files

FILE: Final = "blocked-commands.txt"  # in the node's data directory: a fingerprint and a command's name per line


def rejection_of(raw: bytes) -> bytes:
    """Return the RejectCommand that replaces an encoded command."""
    command = decode_command(raw)
    ids = (getattr(command, field, "") for field in ("account_id", "client_order_id"))
    return encode_command(RejectCommand(type(command).__name__, *ids))


def _fingerprint(raw: bytes) -> str:
    return blake2b(raw, digest_size=16).hexdigest()


class Blocklist:
    """The blocked commands of the node whose data is in `directory`. Raises IdentityError if they cannot be read."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / FILE
        try:
            text = self.path.read_text("utf-8-sig", "replace")
        except FileNotFoundError:
            text = ""
        except OSError as error:
            raise IdentityError(f"{self.path}: cannot be read: {error.strerror or error}") from error
        self._names = {words[0]: " ".join(words[1:]) for words in map(str.split, text.splitlines()) if words}

    def __len__(self) -> int:
        return len(self._names)

    def screen(self, commands: list[bytes]) -> list[bytes]:
        """Return the commands of a new log entry, with each blocked one replaced by its rejection."""
        return [rejection_of(raw) if _fingerprint(raw) in self._names else raw for raw in commands]

    def add(self, commands: Iterable[bytes]) -> None:
        """Block encoded commands from the node's next start on. Raises StorageError."""
        self._names |= {_fingerprint(raw): type(decode_command(raw)).__name__ for raw in commands}
        files.replace(self.path, "".join(f"{key} {name}\n" for key, name in self._names.items()).encode())

    def warning(self) -> str:
        names = ", ".join(sorted(set(self._names.values())))
        return f"rejects repeats of a failed command ({names}); once the cause is gone, delete {self.path} and restart"
