"""The file that holds a live run's closing stops. A problem with it never ends the run, whose stops still work."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec

from qaexchange.requests import Direction
from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.marks import Marks


class SavedStop(msgspec.Struct, omit_defaults=True):
    """A closing stop, with the lots that it has yet to close, and a real price even under `--adjust`."""

    instrument_id: str
    direction: Direction
    offset: str
    volume: Annotated[int, msgspec.Meta(gt=0)]
    price: float
    rolls: bool = False  # it follows its product's main contract
    is_firing: bool = False  # its order may have traded since the save
    lock: bool = False  # vn.py's option


class Saved(msgspec.Struct):
    stops: list[SavedStop] = []
    bookmark: Bookmark = Bookmark(0)


def folder() -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 (it cannot raise)
    return Path(state, "qaexchange", "stops").absolute()  # a strategy may change the directory


class StopFile:
    """One strategy's file, which exists only while it has stops. `prefix` names its class, account and exchange."""

    def __init__(self, prefix: str, marks: Marks, log: Callable[[str], None]) -> None:
        self._prefix = f"{prefix}-"
        self._path = folder() / f"{prefix}-{marks.strategy}.json"
        self._new_path = self._path.with_suffix(f".{marks.run}")
        self._log = log
        self._is_failing = False
        self.content = Saved()  # as it was last read or written

    def read(self) -> Saved:
        try:
            self.content = msgspec.json.decode(self._path.read_bytes(), type=Saved)
        except (FileNotFoundError, NotADirectoryError):
            pass
        except (OSError, ValueError, msgspec.DecodeError) as error:
            self._log(f"warning: cannot restore the stops in {self._path}: {error}; check your positions")
        return self.content

    def write(self, saved: Saved) -> None:
        """Replace the file in one step, if its content has changed. After a failure, the next call tries again."""
        if saved == self.content or not (saved.stops or self.content.stops):
            return
        try:
            if saved.stops:
                self._path.parent.parent.mkdir(0o700, parents=True, exist_ok=True)  # saved logins go there too
                self._path.parent.mkdir(0o700, exist_ok=True)
                self._new_path.write_bytes(msgspec.json.encode(saved))
                self._new_path.replace(self._path)
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            if not self._is_failing:
                self._log(
                    f"warning: cannot save the stops in {self._path}: {error.strerror}. They still work, "
                    "but a restart would lose them; set XDG_STATE_HOME to a folder that you can write"
                )
            self._is_failing = True
            return
        self.content = saved
        self._is_failing = False

    def siblings(self) -> Iterator[tuple[Path, Saved]]:
        """Yield the files of the same class and account, with other parameters or instruments."""
        with suppress(OSError):
            for path in sorted(self._path.parent.glob("*.json")):
                if path.name.startswith(self._prefix) and path != self._path:
                    with suppress(OSError, ValueError, msgspec.DecodeError):
                        yield path, msgspec.json.decode(path.read_bytes(), type=Saved)
