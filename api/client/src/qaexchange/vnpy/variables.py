"""Keeps the `variables` of a vn.py template between two runs on a cluster, as vn.py's engines do."""

from __future__ import annotations

import dis
import inspect
import json
import os
import zlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from string import digits
from types import CodeType
from typing import Any

import msgspec
from vnpy.trader.utility import get_folder_path

from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.instrument_edits import overlaps
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.records import StrategyError, time_of
from qaexchange.strategy.synced_files import SyncedFiles
from qaexchange.strategy.trader import Trader
from qaexchange.vnpy.legs import Leg, Scale

LotsOf = Callable[[dict[str, Any], Leg], float | None]


class _SavedLeg(msgspec.Struct):
    contract: str  # that holds its lots
    scale: Scale | None = None
    scaled_ns: int = 0
    closed: int | None = None  # see `Leg.roll_progress`; None in the files of 0.18.0 and earlier
    arrived: int = 0  # likewise
    key: str = ""  # the leg's; empty in the files of 0.20.0 and earlier


class _Position:
    """A leg's lots by month, from its last save on. During a roll, they may be in two months, and fewer than `pos`."""

    def __init__(self, leg: Leg, state: _SavedLeg, pos: float) -> None:
        self.main = leg.watch.contract.instrument_id
        self.saved_month = state.contract
        self.saved_pos = pos
        self.missed = 0  # the template's own fills since the save
        self.may_reopen = state.closed is not None  # a roll's closed lots, unless somebody else has traded since
        self.months = dict.fromkeys((self.saved_month, self.main), 0.0)
        self.months[self.saved_month] += pos - (state.closed or 0) - state.arrived
        self.months[self.main] += state.arrived
        # An old file counts all lots in the new month as soon as the old one is closed.
        self._includes_roll = state.closed is None and self.saved_month == self.main

    def add(self, month: str, lots: int, *, by_roll: bool) -> None:
        if not by_roll:
            self.missed += lots
        if not (by_roll and self._includes_roll):
            self.months[month] += lots

    def held(self, trader: Trader) -> dict[str, float]:
        """Return the lots of each month that the account still holds."""
        found: dict[str, float] = {}
        for month, lots in self.months.items():
            most = sum(trader.host.lots(month, lots > 0)) if lots and month in trader.watches else 0
            found[month] = max(-most, min(most, lots))
        return found

    def fits(self, trader: Trader) -> bool:
        """Return True if the account holds all lots. During a roll, some are enough, because a run without its saved
        `pos` would leave them in the old month.
        """
        held = self.held(trader)
        return held == self.months or (self.saved_month != self.main and any(held.values()))

    def describe_misfit(self, trader: Trader) -> str:
        expected = sum(self.months.values())
        held = sum(self.held(trader).values())
        text = f"its saved pos is {self.saved_pos:g} in {self.saved_month}"
        if expected != self.saved_pos:
            text += f" ({expected:g} after its own later trades and rolls)"
        if self.saved_month not in trader.watches:
            return f"{text}, a month that this run does not follow"
        return f"{text}, but the account holds {abs(held):g} of those lots"


class Variables:
    """A file in vn.py's folder, for one class and run name, on one exchange, in one account and set of contracts or
    products. A backtest has no such file.

    Up to 0.19.0, the parameters took the place of a missing run name. Up to 0.17.0, the file's name lacked the
    exchange. A file without an exchange is only ever read, because it may belong to a run on another one.
    """

    def __init__(self, template: Any, legs: Sequence[Leg], prefix: str = "") -> None:
        self._prefix = prefix  # of the name, because a CTA and a portfolio strategy may be called the same
        self._template, self._legs, self._trader = template, legs, legs[0].trader
        self._path: Path | None = None
        self._files: SyncedFiles | None = None
        self._taken_path: Path | None = None  # which this run has taken over; the first save deletes it
        self._written = ""  # the last save, without its time
        self._is_failing = False
        self._parameters: dict[str, Any] = {}  # as the run was started
        self._edited: list[str] = []  # the parameters that had other values at the last save
        self.saved: dict[str, Any] = {}  # the values to restore, after `load`
        self.missed_lots = Counter[Leg]()  # to add to the saved `pos`: missed fills, less the lots that stay closed
        self.new_legs = list(legs)  # those without a saved `pos`, which take the account's position
        self.is_starting = False  # a `CtaTemplate` lacks its saved values, but its stops may trade already
        self._start = Bookmark(0)

    def load(self, lots_of: LotsOf) -> None:
        """Read the variables and restore the legs, if they fit the account. `lots_of` finds a leg's `pos` in them."""
        host = self._trader.host
        if not isinstance(host, LiveHost):
            return
        self._start = host.reader.bookmark
        self._parameters = _storable(self._template.get_parameters())
        self._files = host.files
        self._path = self._path_for(host, host.marks.name)
        paths = list(dict.fromkeys([*self._before_edit(host), self._path]))
        old_runs: list[object] = [host.marks.name] if host.marks.name else []
        if host.marks.predecessors or not host.marks.name:
            paths += self._predecessor(host)
            old_runs.append(self._template.get_parameters())
        old_paths = [self._path_for(host, run, with_exchange=False) for run in old_runs]
        found = [path for path in (*paths, *old_paths) if os.path.exists(path)]  # noqa: PTH110 (it cannot raise)
        afresh = f"to start afresh, delete {' and '.join(map(str, found))}"
        if found:
            self._read(host, found[0], lots_of, afresh)
        self._report_account_lots()
        if not self.saved:
            return
        if found[0] in old_paths:
            self._trader.log(
                f"restored the variables from {found[0]}, which an earlier release saved on an unknown exchange. "
                f"They are now kept in {self._path}; to start afresh, delete both files"
            )
        elif found[0] != self._path:
            self._taken_path = found[0]

    def _before_edit(self, host: LiveHost) -> list[Path]:
        """After an edit of the instruments, return the earlier run's newest file that has one of the legs."""
        marks = host.marks
        if not marks.former_instruments:
            return []
        times = {}
        for path, saved in self._saved_files(host):
            with suppress(ValueError, LookupError, TypeError):
                states = msgspec.convert(saved["legs"], list[_SavedLeg])
                months = [state.contract for state in states]
                keys = [state.key or _guess_key(state.contract, marks.instruments) for state in states]
                runs = marks.former_name, marks.former_name or saved["parameters"]
                is_same_run = any(path == self._path_for(host, run, own) for run in runs for own in (keys, months))
                has_leg = overlaps(months, [leg.key for leg in self._legs])
                if is_same_run and has_leg and overlaps(months, marks.former_instruments):
                    times[path] = int(saved["time_ns"]), path == self._path
        return sorted(times, key=times.__getitem__)[-1:]

    def _predecessor(self, host: LiveHost) -> list[Path]:
        """Return the file of the unnamed run that this one takes over, if there is one. It belongs to the stops that
        were taken over, or else has this run's parameters. An unnamed run also takes the only file that there is.
        """
        marks = host.marks
        files = dict(self._unnamed_files(host))
        for parameter_texts in (marks.former_parameters, _texts(self._parameters)):
            matches = [path for path, parameters in files.items() if _texts(parameters) == parameter_texts]
            if matches:
                is_unnamed = marks.former == marks.unnamed
                return [max(matches, key=lambda path: (path == self._path_for(host, "")) == is_unnamed)]
        twin = self._path_for(host, self._template.get_parameters())  # it may be damaged, or lack its parameters
        if marks.name or len(files) != 1 or os.path.exists(twin):  # noqa: PTH110 (it cannot raise)
            return [twin]
        return list(files)

    def _unnamed_files(self, host: LiveHost) -> Iterator[tuple[Path, dict[str, Any]]]:
        """Yield the other files of this strategy without a name, each with the parameters that it was saved with."""
        unnamed = self._path_for(host, "")
        for path, saved in self._saved_files(host, without=self._path):
            with suppress(ValueError, LookupError, TypeError):
                parameters = dict(saved["parameters"])
                if path in (unnamed, self._path_for(host, parameters)):
                    yield path, parameters

    def _saved_files(self, host: LiveHost, without: Path | None = None) -> Iterator[tuple[Path, Any]]:
        """Yield the readable files of this class in this account, each with its content."""
        prefix = f"{self._prefix}{self._template.strategy_name}-{host.account_id}-{host.exchange_id}-"
        for path in sorted(self._path_for(host, "").parent.glob("*.json")):
            if path.name.startswith(prefix) and path != without:
                with suppress(OSError, ValueError):
                    yield path, json.loads(host.files.read(path))

    def _path_for(self, host: LiveHost, run: object, keys: Sequence[str] = (), *, with_exchange: bool = True) -> Path:
        """Return the path for a run's name, or for its parameters. `keys` replace those of this run's legs."""
        first, *others = keys or [leg.key for leg in self._legs]
        account = f"{host.account_id}-{host.exchange_id}" if with_exchange else host.account_id
        setting = repr(run) + self._legs[0].adapter.adjust + "".join(others)
        name = f"{self._template.strategy_name}-{account}-{first}-{zlib.crc32(setting.encode()):08x}"
        if host.marks.copy > 1:
            name += f"-{host.marks.copy}"
        return Path(get_folder_path("qaexchange"), f"{self._prefix}{name}.json")

    def _report_account_lots(self) -> None:
        for leg in self.new_legs:
            if leg.watch.position:
                self._trader.log(
                    f"this run has no saved pos, so it takes the account's position of {leg.watch.position} in "
                    f"{leg.watch.month}. Its variables are kept in {self._path}"
                )
            for former in leg.product.former if leg.product else ():
                if former.position:
                    self._trader.log(
                        f"warning: this run has no saved pos, so it will neither roll nor close the account's "
                        f"position of {former.position} in {former.month}; resume its run, or close it by hand"
                    )

    def apply_edit(self) -> None:
        """After `on_init`, keep the values that only it computes, because an edited parameter may have changed them.
        Name the other variables that it may have computed in vain.
        """
        if not self._edited:
            return
        names = [name for name in self.saved if name not in ("pos", "pos_data", "target_data")]
        computed = _storable({name: getattr(self._template, name, None) for name in names})
        defaults = _storable({name: getattr(type(self._template), name, None) for name in names})
        replaced = []
        for name, value in computed.items():
            if value in (defaults.get(name), self.saved[name]):
                continue
            if isinstance(value, int | float | str) and _is_set_only_at_start(type(self._template), name):
                del self.saved[name]
            else:
                replaced.append(f"{name} is {self.saved[name]!r:.40} instead of {value!r:.40}")
        if replaced:
            self._trader.log(
                f"warning: you have edited {', '.join(self._edited)}, but the saved variables replace the results of "
                f"on_init: {', '.join(replaced)}. To let an edit change one of them, remove it from `variables`"
            )

    def _read(self, host: LiveHost, path: Path, lots_of: LotsOf, afresh: str) -> None:
        template, trader = self._template, self._trader
        try:
            saved = json.loads(host.files.read(path))
            values, later = saved["variables"], saved["time_ns"] > trader.host.now_ns()
            states = msgspec.convert(saved.get("legs") or [saved], list[_SavedLeg])  # 0.12.0 had no list
            pairs = self._pair(host, states)
            lots = {leg: lots_of(values, leg) for leg in pairs}
            positions = [_Position(leg, state, float(lots[leg] or 0)) for leg, state in pairs.items()]
            bookmark = msgspec.convert(saved.get("bookmark", {"time_ns": saved["time_ns"]}), Bookmark)  # from 0.16.0
            earlier = dict(saved.get("parameters", self._parameters))  # from 0.17.0
            for name in saved.get("edited", ()):  # the last run ended before it had applied that edit
                earlier.pop(name, None)
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            raise StrategyError(f"cannot read {path}: {error}; {afresh}") from None
        self._replay(host, bookmark, positions)
        causes = [position.describe_misfit(trader) for position in positions if not position.fits(trader)]
        if later:
            causes = [
                f"it was saved at {time_of(saved['time_ns']):%Y-%m-%d %H:%M:%S}, which is after the market's time"
            ]
        if causes:
            trader.log(f"warning: ignoring {path}, because {'; '.join(causes)}. The variables start afresh")
            return
        self.saved = {key: value for key, value in values.items() if key in template.variables and value is not None}
        self._edited = [name for name, value in self._parameters.items() if repr(earlier.get(name)) != repr(value)]
        for name in self._edited:
            self.saved.pop(name, None)  # a parameter may be a variable too
        self.new_legs = [leg for leg in self._legs if host.marks.former_instruments and lots.get(leg) is None]
        for (leg, state), position in zip(pairs.items(), positions, strict=True):
            leg.scale, leg.scaled_ns = state.scale, state.scaled_ns
            leg.close_gaps()
            self._restore_lots(leg, position)

    def _pair(self, host: LiveHost, states: Sequence[_SavedLeg]) -> dict[Leg, _SavedLeg]:
        """Return each leg's saved state. A leg that an edit has added has none."""
        if not host.marks.former_instruments:
            return dict(zip(self._legs, states, strict=True))
        return {leg: state for leg in self._legs for state in states if overlaps([state.contract], [leg.key])}

    def _replay(self, host: LiveHost, bookmark: Bookmark, positions: Sequence[_Position]) -> None:
        """Add the trades that the template and its rolls have made since a bookmark."""
        owners = {month: position for position in positions for month in position.months}
        later = host.reader.trades_after(bookmark, complete=True)
        trades = [trade for trade in later if trade.instrument_id in owners]
        own = list(host.reader.own_trades(trades))
        own_orders = {trade.order_id for trade, _ in own}
        for trade in trades:
            if trade.order_id not in own_orders:
                owners[trade.instrument_id].may_reopen = False
        for trade, mark in own:
            lots = trade.volume if trade.direction == "BUY" else -trade.volume
            owners[trade.instrument_id].add(trade.instrument_id, lots, by_roll=mark.for_target)

    def _restore_lots(self, leg: Leg, position: _Position) -> None:
        held = position.held(self._trader)
        pos = sum(held.values())
        if position.saved_month != position.main and held[position.saved_month]:
            leg.held_in = position.saved_month
            leg.arrived = round(held[position.main])
        expected = position.saved_pos + position.missed
        after_roll = sum(position.months.values())
        if leg.product and len(leg.product.rolls) > 1 and position.may_reopen and not round(after_roll - pos):
            leg.unopened = round(expected - after_roll)
            pos += leg.unopened
        self.missed_lots[leg] = round(pos - position.saved_pos)
        if position.missed:
            self._trader.log(
                f"pos in {leg.key} is {pos:g}, including {position.missed:+} from orders of an earlier run"
            )
        causes = []
        if round(expected - after_roll):
            causes.append("the last run ended before its roll had finished")
        if round(after_roll - pos):
            causes.append("lots were closed outside this run, as by hand")
        if round(expected - pos):
            self._trader.log(
                f"warning: pos in {leg.key} is {pos:g} instead of {expected:g}, because {', and '.join(causes)}. "
                "Closed lots stay closed"
            )

    def save(self, *, only_changes: bool = False) -> None:
        if self._path is None or self._files is None:
            return
        if self._trader.rolling.unseen:  # the roll is ahead of the bookmark; a save follows the last fill
            return
        bookmark = self._start
        if fill := self._legs[0].adapter.last_fill:
            bookmark = Bookmark(fill.time_ns, fill.instrument_id, fill.trade_id)
        saved = {
            "bookmark": msgspec.to_builtins(bookmark),
            "legs": msgspec.to_builtins([_state_of(leg) for leg in self._legs]),
            "parameters": self._parameters,
        }
        if self.is_starting:
            saved |= {"variables": self.saved | {"pos": self._legs[0].pos}, "edited": self._edited}
        else:
            names = [name for name in self._template.variables if name not in ("inited", "trading")]
            saved["variables"] = _storable({name: getattr(self._template, name, None) for name in names})
        content = json.dumps(saved)
        if only_changes and content == self._written:
            return
        saved["time_ns"] = self._trader.host.now_ns()
        try:
            self._files.write(self._path, json.dumps(saved).encode(), self._path.with_suffix(".new"))
            if self._taken_path:
                self._files.delete(self._taken_path)
                self._taken_path = None
        except OSError as error:
            if not self._is_failing:
                self._trader.log(f"warning: cannot save the variables in {self._path}: {error.strerror}")
            self._is_failing = True
            return
        self._written = content
        self._is_failing = False


def _state_of(leg: Leg) -> _SavedLeg:
    return _SavedLeg(leg.holding_month(), leg.scale, leg.scaled_ns, *leg.roll_progress(), key=leg.key)


def _guess_key(month: str, instruments: Sequence[str]) -> str:
    """Return the key of a saved leg that lacks one: its month if this run names that, or else its product."""
    return month if month in instruments else month.rstrip(digits)


def _is_set_only_at_start(kind: type, name: str) -> bool:
    """Return True if `__init__` or `on_init` assigns an attribute, and no other method of the class does."""
    methods = [inspect.unwrap(member) for base in kind.__mro__ for member in vars(base).values() if callable(member)]
    codes = [method.__code__ for method in methods if hasattr(method, "__code__")]
    setters = set()
    while codes:
        code = codes.pop()
        codes += (inner for inner in code.co_consts if isinstance(inner, CodeType))
        if any(step.opname == "STORE_ATTR" and step.argval == name for step in dis.get_instructions(code)):
            setters.add(code.co_name)
    return bool(setters) and setters <= {"__init__", "on_init"}


def _texts(parameters: dict[str, Any]) -> dict[str, str]:
    return {name: str(value) for name, value in parameters.items()}


def _storable(values: dict[str, Any]) -> dict[str, Any]:
    """Return the values that JSON can hold. NumPy's numbers become Python's."""
    found = {}
    for name, value in values.items():
        try:
            found[name] = json.loads(json.dumps(value, default=lambda number: number.item()))
        except (AttributeError, TypeError, ValueError):
            continue
    return found
