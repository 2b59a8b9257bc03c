"""The file that holds a live run's closing stops. A problem with it never ends the run, whose stops still work."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Annotated, Final

import msgspec

from qaexchange.requests import Direction
from qaexchange.strategy import run_lock
from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.marks import Marks
from qaexchange.strategy.synced_files import SyncedFiles

HANDOVER_S: Final = 5.0  # a start waits this long for an identical run, which may be exiting
POLL_S: Final = 0.05
COPIES_MAX: Final = 1_000


class SavedStop(msgspec.Struct, omit_defaults=True):
    """A closing stop, with the lots that it has yet to close, and a real price even under `--adjust`."""

    instrument_id: str
    direction: Direction
    offset: str
    volume: Annotated[int, msgspec.Meta(gt=0)]
    price: float
    product: str = ""  # whose main contract it follows, if it rolls
    is_firing: bool = False  # its order may have traded since the save
    lock: bool = False  # vn.py's option


class Saved(msgspec.Struct):
    stops: list[SavedStop] = []
    bookmark: Bookmark = Bookmark(0)
    has_orders: bool = False  # they may fill while no run watches
    lots: dict[str, int] = {}  # a template's `pos`, by the month that holds it; only for other runs' warnings
    name: str = ""
    parameters: dict[str, str] | None = None  # None in the files of 0.16.0
    copy: int = 1
    inherited_ids: list[str] = []  # see `Marks`
    former_mark: str = ""  # likewise
    rolling: dict[str, int] = {}  # a native strategy's position in each product whose roll has yet to finish

    @property
    def is_empty(self) -> bool:
        return not (self.stops or self.has_orders or self.lots or self.rolling)


def folder() -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 (it cannot raise)
    return Path(state, "qaexchange", "stops").absolute()  # a strategy may change the directory


class StopFile:
    """One strategy's file, kept while it has stops, orders or lots. `prefix` names its class, account and exchange.

    A named run always keeps its file, so a missing one means the name's first start. That start reads the file of the
    unnamed run with the same parameters, and holds its lock. Its first save deletes that file, so a start that fails
    earlier loses nothing.
    """

    def __init__(self, prefix: str, marks: Marks, log: Callable[[str], None], files: SyncedFiles) -> None:
        self._prefix = f"{prefix}-"
        self._folder = folder()
        self._lock_path = self._folder / "lock"
        self._marks = marks
        self._log = log
        self._files = files
        self._is_failing = False
        self.unnamed_is_running = False  # so this name's first start cannot take it over
        self.content = Saved()  # as it was last read or written

    @property
    def _path(self) -> Path:
        return self._folder / f"{self._prefix}{self._marks.strategy}.json"

    @property
    def _unnamed_path(self) -> Path:
        return self._folder / f"{self._prefix}{self._marks.unnamed}.json"

    def exists(self) -> bool:
        return os.path.exists(self._path)  # noqa: PTH110 (it cannot raise)

    def unfinished(self, *, or_unnamed: bool) -> Path | None:
        """Return the file that a start would read, if it has stops, orders or lots, or is damaged. Without
        `or_unnamed`, ignore the file that a name's first start would take over.
        """
        path = self._unnamed_path if or_unnamed and not self.exists() else self._path
        try:
            return None if msgspec.json.decode(self._files.read(path), type=Saved).is_empty else path
        except OSError:
            return None
        except (ValueError, msgspec.DecodeError):
            return path

    @contextmanager
    def claimed(self) -> Iterator[None]:
        """Give this run the lowest copy number that no live run has, and with it a file and marks of its own."""
        marks = self._marks
        deadline = time.monotonic() + HANDOVER_S
        with suppress(OSError):  # the first save warns of an unusable folder
            self._make_folder()
            while not self._lock(self._path, deadline) and marks.copy < COPIES_MAX:
                marks.copy += 1
            if marks.name and marks.copy == 1 and not self._path.exists():
                marks.takes_over_unnamed = self._lock(self._unnamed_path, deadline)
                self.unnamed_is_running = not marks.takes_over_unnamed
        try:
            yield
        finally:
            self._release_unnamed()
            run_lock.release(self._lock_path, self._path.name)

    def _lock(self, path: Path, deadline: float) -> bool:
        while not run_lock.acquire(self._lock_path, path.name):
            if time.monotonic() >= deadline:
                return False
            time.sleep(POLL_S)
        return True

    def _release_unnamed(self) -> None:
        if self._marks.takes_over_unnamed:
            self._marks.takes_over_unnamed = False
            run_lock.release(self._lock_path, self._unnamed_path.name)

    def _make_folder(self) -> None:
        self._folder.parent.mkdir(0o700, parents=True, exist_ok=True)  # saved logins go there too
        self._folder.mkdir(0o700, exist_ok=True)

    def read(self) -> Saved:
        path = self._unnamed_path if self._marks.takes_over_unnamed else self._path
        try:
            self.content = msgspec.json.decode(self._files.read(path), type=Saved)
        except (FileNotFoundError, NotADirectoryError):
            pass
        except (OSError, ValueError, msgspec.DecodeError) as error:
            self._log(f"warning: cannot restore the stops in {path}: {error}; check your positions")
        return self.content

    def write(self, saved: Saved) -> None:
        """Replace the file in one step, if its content has changed. After a failure, the next call tries again."""
        if saved == self.content or (saved.is_empty and self.content.is_empty and saved.name == self.content.name):
            return
        try:
            if saved.is_empty and not saved.name:
                self._files.delete(self._path)
            else:
                self._make_folder()
                self._files.write(self._path, msgspec.json.encode(saved), self._path.with_suffix(f".{self._marks.run}"))
            if self._marks.takes_over_unnamed:
                self._files.delete(self._unnamed_path)
                self._release_unnamed()
        except OSError as error:
            if not (saved.stops or self.content.stops):
                return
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
        """Yield the files of the same class and account that no live run has."""
        with suppress(OSError):
            for path in sorted(self._folder.glob("*.json")):
                if path.name.startswith(self._prefix) and run_lock.acquire(self._lock_path, path.name):
                    run_lock.release(self._lock_path, path.name)
                    with suppress(OSError, ValueError, msgspec.DecodeError):
                        yield path, msgspec.json.decode(self._files.read(path), type=Saved)
