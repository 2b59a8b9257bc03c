"""Finds the strategy class in a file, and creates it with the user's parameters."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path
from typing import Any, Final

from qaexchange import _reserved
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.records import StrategyError
from qaexchange.strategy.trader import checked_period

MODULE: Final = "__strategy__"  # not `__main__`, so that the file's own main block does not run
CALLBACKS: Final = ("on_start", "on_tick", "on_bar", "on_all_bars", "on_order", "on_fill", "on_stop")
ADJUSTMENTS: Final = ("difference", "ratio")
_CTA: Final = "vnpy_ctastrategy.template", "CtaTemplate"
_PORTFOLIO: Final = "vnpy_portfoliostrategy.template", "StrategyTemplate"
_BASES: Final = "qaexchange.Strategy or vn.py's CtaTemplate or StrategyTemplate"

Source = str | Path | type  # a file, FILE:CLASS, or a class


def load(source: Source, text: bytes | None = None) -> type:
    """Run a strategy's file, and return its subclass of `Strategy` or of a vn.py template. Raises StrategyError,
    or whatever the file raises. `text` is the file's content, if it has been read already.
    """
    if isinstance(source, type):
        if not _is_strategy(source):
            raise StrategyError(f"{source.__name__} is not a subclass of {_BASES}")
        return source
    if _is_strategy(type(source)):
        raise StrategyError(f"the strategy is an instance of {type(source).__name__}; pass its class or its file")
    path, name = split(source)
    try:
        text = text or path.read_bytes()
    except OSError as error:
        raise StrategyError(f"{path}: cannot read the strategy: {error.strerror}") from None
    if (folder := str(path.resolve().parent)) not in sys.path:
        sys.path.append(folder)  # the file may import its neighbours
    _reserved.explain_missing_attributes()
    spec = ModuleSpec(MODULE, SourceFileLoader(MODULE, str(path)), origin=str(path))
    spec.has_location = True  # sets `__file__`
    module = sys.modules[MODULE] = module_from_spec(spec)
    try:
        exec(compile(text, path, "exec", dont_inherit=True), vars(module))  # noqa: S102 (the user's own program)
    except ImportError as error:
        package = (error.name or "").partition(".")[0]
        if _reserved.is_ours(package) and (message := _reserved.collision(package)):
            raise StrategyError(message) from error
        raise
    found = {key: one for key, one in vars(module).items() if isinstance(one, type) and _is_strategy(one)}
    if name:
        if name not in found:
            raise StrategyError(f"{path} has no strategy class {name}; it has {', '.join(found) or 'none'}")
        return found[name]
    classes = [one for one in found.values() if one.__module__ == MODULE] or list(found.values())
    if not classes:
        raise StrategyError(f"{path} has no strategy; define a subclass of {_BASES}")
    if len(set(classes)) > 1:
        names = ", ".join(one.__name__ for one in classes)
        raise StrategyError(f"{path} has several strategies ({names}); choose one, as in {path}:{classes[-1].__name__}")
    return classes[0]


def split(source: str | Path) -> tuple[Path, str]:
    """Return the file and the class of FILE:CLASS. The class is empty if it is not given."""
    file, _, name = str(source).rpartition(":")
    return (Path(file), name) if file and name.isidentifier() else (Path(source), "")


def _extends(kind: type, template: tuple[str, str]) -> bool:
    return any((base.__module__, base.__name__) == template for base in kind.__mro__)


def _is_strategy(kind: type) -> bool:
    derived = _extends(kind, _CTA) or _extends(kind, _PORTFOLIO) or issubclass(kind, Strategy)
    return derived and not kind.__module__.startswith(("qaexchange.", _CTA[0], _PORTFOLIO[0]))


def parameters(kind: Any, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return all parameters of a strategy class, with `values` in place of their defaults. Text is converted to the
    type of the default. Raises StrategyError.
    """
    if issubclass(kind, Strategy):
        named = {name: getattr(kind, name) for base in reversed(kind.mro()) for name in vars(base) if name[0] != "_"}
        found = {name: value for name, value in named.items() if isinstance(value, int | float | str)}
    else:
        found = kind.get_class_parameters()
    for name, value in values.items():
        if name not in found:
            raise StrategyError(f"{kind.__name__} has no parameter {name!r}; it has {', '.join(found) or 'none'}")
        found[name] = _parsed(name, value, found[name]) if isinstance(value, str) else value
    if issubclass(kind, Strategy):
        checked_period(str(found["period"]))
    return found


def _parsed(name: str, text: str, default: Any) -> Any:
    try:
        if isinstance(default, bool):
            return {"true": True, "false": False}[text.lower()]
        return int(text) if isinstance(default, int) else float(text) if isinstance(default, float) else text
    except (KeyError, ValueError):
        wanted = {bool: "true or false", int: "a whole number"}.get(type(default), "a number")
        hint = f"; for fractions, write the default as {default}.0" if type(default) is int and "." in text else ""
        raise StrategyError(f"{name} is {text!r}; it must be {wanted}, like its default {default}{hint}") from None


def create(
    kind: type, values: Mapping[str, Any], instruments: Sequence[str] = (), bars: str = "", adjust: str | None = None
) -> Strategy:
    """Create a strategy with the result of `parameters`. `bars` is the period of the data, if it has no ticks.
    `adjust` removes the gaps at rolls from the prices that a vn.py template sees.
    """
    if adjust is not None and adjust not in ADJUSTMENTS:
        raise StrategyError(f"adjust is {adjust!r}; it must be {' or '.join(ADJUSTMENTS)}")
    strategy: Strategy
    if _extends(kind, _PORTFOLIO):
        from qaexchange.vnpy.portfolio import PortfolioAdapter

        strategy = PortfolioAdapter(kind, dict(values), bars, adjust or "")
    elif not issubclass(kind, Strategy):
        from qaexchange.vnpy.cta import CtaAdapter

        strategy = CtaAdapter(kind, dict(values), bars, adjust or "")
        strategy.chosen = bool(instruments)
    elif adjust is not None:
        raise StrategyError(f"adjust is for vn.py's templates; {kind.__name__} can call history(adjust={adjust!r})")
    else:
        own = [name for name in CALLBACKS if getattr(kind, name) is not getattr(Strategy, name)]
        if not own:
            raise StrategyError(f"{kind.__name__} has no callback; define one of {', '.join(CALLBACKS)}")
        if hasattr(kind, "on_trade") and "on_fill" not in own:  # vn.py's name
            raise StrategyError(f"{kind.__name__}.on_trade is not a callback; name it on_fill")
        for name in own:
            if inspect.iscoroutinefunction(getattr(kind, name)):
                raise StrategyError(f"{kind.__name__}.{name} is async; callbacks are plain functions")
        strategy = kind.__new__(kind)
        vars(strategy).update(values)  # before `__init__`, which may use them
        kind.__init__(strategy)
    wanted = instruments or strategy.instruments
    strategy.instruments = [wanted] if isinstance(wanted, str) else wanted
    return strategy
