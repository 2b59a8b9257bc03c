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
from qaexchange.strategy.records import StrategyError
from qaexchange.strategy.synced_files import SyncedFiles
from qaexchange.user_folders import user_folder

HANDOVER_S: Final = 5.0  # a start waits this long for a run of the same strategy, which may be exiting
POLL_S: Final = 0.05
COPIES_MAX: Final = 1_000
IS_RUNNING: Final = (
    "this strategy is already running in this account with other parameters or instruments. "
    "End that run first, or give this one a --name"
)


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
    lots: dict[str, int] = {}  # a template's `pos`, by the month that holds it; only other runs read it
    name: str = ""
    parameters: dict[str, str] | None = None  # None in the files of 0.16.0
    copy: int = 1
    inherited_ids: list[str] = []  # see `Marks`
    former_mark: str = ""  # likewise
    rolling: dict[str, int] = {}  # a native strategy's position in each product whose roll has yet to finish
    instruments: list[str] = []  # empty in the files of 0.20.0 and earlier
    mains: dict[str, str] = {}  # the month of each product that rolls only because the strategy has ordered in it
    staying: dict[str, int] = {}  # by each named month that a roll has yet to leave, the lots that do not roll
    # By the id of each live order in those months, True if it is the product's. The next one to be sent has the id "".
    for_product: dict[str, bool] = {}
    cancelling: list[str] = []  # the ids of the orders in those months whose cancel is unconfirmed

    @property
    def is_empty(self) -> bool:
        return not (self.stops or self.has_orders or self.lots or self.rolling or self.mains)


def folder() -> Path:
    try:
        return user_folder("state") / "stops"
    except FileNotFoundError:  # a user without a home directory saves them below the working directory
        return Path("~/.local/state/qaexchange/stops").absolute()


class StopFile:
    """One strategy's file, kept while it has stops, orders or lots. `prefix` names its class, account and exchange.

    A run may take over the file of another (see `takeover` and `instrument_edits`), and then holds its lock. Its first
    save deletes that file, so a start that fails earlier loses nothing. A named run always keeps its file, so it takes
    over an unnamed run only at its first start.
    """

    def __init__(self, prefix: str, marks: Marks, log: Callable[[str], None], files: SyncedFiles) -> None:
        self._prefix = f"{prefix}-"
        self._folder = folder()
        self._lock_path = self._folder / "lock"
        self._marks = marks
        self._log = log
        self._files = files
        self._is_failing = False
        self._locked: set[str] = set()  # marks
        self._taken_path: Path | None = None
        self.unnamed_is_running = False  # so this name's first start cannot take it over
        self.content = Saved()  # as it was last read or written

    @property
    def _path(self) -> Path:
        return self.path_of(self._marks.strategy)

    def path_of(self, mark: str) -> Path:
        return self._folder / f"{self._prefix}{mark}.json"

    def exists(self) -> bool:
        return os.path.exists(self._path)  # noqa: PTH110 (it cannot raise)

    def peek(self, mark: str) -> Saved | None:
        """Return the content of a mark's file, or None if it is missing or damaged."""
        try:
            return msgspec.json.decode(self._files.read(self.path_of(mark)), type=Saved)
        except (OSError, ValueError, msgspec.DecodeError):
            return None

    def unnamed_twin(self) -> str | None:
        """Return the mark of another, unnamed run that has saved a file with this run's parameters."""
        marks = self._marks
        if os.path.exists(self.path_of(marks.by_parameters())):  # noqa: PTH110 (it cannot raise)
            return marks.by_parameters()
        saved = self.peek(marks.unnamed) if marks.name else None
        return marks.unnamed if saved and saved.parameters == marks.parameters else None

    def unfinished(self, *, or_unnamed: bool) -> Path | None:
        """Return the file that a start would read, if it has stops, orders or lots, or is damaged. Without
        `or_unnamed`, ignore the file that a name's first start would take over.
        """
        mark = self._marks.strategy
        if not self.exists():
            twin = self.unnamed_twin() if or_unnamed else None
            if twin is None:
                return None
            mark = twin
        saved = self.peek(mark)
        return None if saved and saved.is_empty else self.path_of(mark)

    @contextmanager
    def claimed(self) -> Iterator[None]:
        """Give this run the lowest copy number that no live run has, and with it a file and marks of its own.

        Raises StrategyError if two unnamed runs would differ in their parameters. As copies, they would swap their
        stops if they were restarted in another order.
        """
        try:
            with suppress(OSError):  # the first save warns of an unusable folder
                self._make_folder()
                self._claim()
            yield
        finally:
            self._unlock(self._locked)

    def _claim(self) -> None:
        marks = self._marks
        deadline = time.monotonic() + HANDOVER_S
        while marks.copy < COPIES_MAX:
            if self.lock(marks.strategy if marks.name else marks.by_parameters(), deadline):
                break
            marks.copy += 1
        if not marks.name and not self.lock(marks.strategy, deadline):
            raise StrategyError(IS_RUNNING)
        if self.exists() or (marks.name and marks.copy > 1):
            return
        if self.lock(marks.by_parameters(), deadline):
            marks.predecessors.add(marks.by_parameters())
        else:
            self.unnamed_is_running = True

    def lock(self, mark: str, deadline: float = 0.0) -> bool:
        """Lock a mark's file, or return False if another run holds it until `deadline`. Raises OSError."""
        while mark not in self._locked:
            if run_lock.acquire(self._lock_path, self.path_of(mark).name):
                self._locked.add(mark)
            elif time.monotonic() >= deadline:
                return False
            else:
                time.sleep(POLL_S)
        return True

    def lock_after_exit(self, mark: str) -> bool:
        """Like `lock`, but wait for a run that may be exiting."""
        return self.lock(mark, time.monotonic() + HANDOVER_S)

    def _unlock(self, marks: set[str]) -> None:
        for mark in marks:
            run_lock.release(self._lock_path, self.path_of(mark).name)
        self._locked = self._locked - marks

    def take_over(self, mark: str) -> None:
        """Let `read` return the file of a mark that this run has locked."""
        self._taken_path = self.path_of(mark)
        self._marks.predecessors.add(mark)
        self._marks.former = mark

    @property
    def is_taking_over(self) -> bool:
        return self._taken_path is not None

    def _end_takeover(self) -> None:
        marks = self._marks
        if self._taken_path:
            self._files.delete(self._taken_path)
            self._taken_path = None
        if marks.name:
            self._unlock(marks.predecessors)
        marks.predecessors = set()

    def _make_folder(self) -> None:
        self._folder.parent.mkdir(0o700, parents=True, exist_ok=True)  # saved logins go there too
        self._folder.mkdir(0o700, exist_ok=True)

    def read(self) -> Saved:
        path = self._taken_path or self._path
        try:
            self.content = msgspec.json.decode(self._files.read(path), type=Saved)
        except (FileNotFoundError, NotADirectoryError):
            pass
        except (OSError, ValueError, msgspec.DecodeError) as error:
            self._log(f"warning: cannot restore the stops in {path}: {error}; check your positions")
        return self.content

    def write(self, saved: Saved) -> None:
        """Replace the file in one step, if its content has changed. After a failure, the next call tries again."""
        is_still_empty = saved.is_empty and self.content.is_empty and saved.name == self.content.name
        if not self._taken_path and (saved == self.content or is_still_empty):
            return
        try:
            if saved.is_empty and not saved.name:
                self._files.delete(self._path)
            else:
                self._make_folder()
                self._files.write(self._path, msgspec.json.encode(saved), self._path.with_suffix(f".{self._marks.run}"))
            self._end_takeover()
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

    def others(self) -> dict[str, Saved]:
        """Return the files of the other runs of this class in this account, by their marks."""
        saved_by_mark = {}
        with suppress(OSError):
            for path in sorted(self._folder.glob("*.json")):
                mark = path.stem.removeprefix(self._prefix)
                if mark not in (path.stem, self._marks.strategy) and (saved := self.peek(mark)):
                    saved_by_mark[mark] = saved
        return saved_by_mark

    def siblings(self) -> Iterator[tuple[Path, Saved]]:
        """Yield the files of the same class and account that no live run has."""
        with suppress(OSError):
            for mark, saved in self.others().items():
                path = self.path_of(mark)
                if run_lock.acquire(self._lock_path, path.name):
                    run_lock.release(self._lock_path, path.name)
                    yield path, saved
