"""Decides which unnamed run a start takes over.

A name's first start takes over the unnamed run with the same parameters. With other parameters, it may be a second run
beside that one. An unnamed start takes over the file of 0.19.0 or earlier, which kept one for each set of parameters.
"""

from __future__ import annotations

from collections.abc import Mapping

from qaexchange.strategy import idle_runs
from qaexchange.strategy.holdings import Holdings
from qaexchange.strategy.marks import Marks
from qaexchange.strategy.records import StrategyError
from qaexchange.strategy.stop_file import IS_RUNNING, Saved, StopFile


def choose(file: StopFile, marks: Marks, holdings: Holdings) -> None:
    """Let a claimed file take over its predecessor, if it has one. Raises StrategyError if that is ambiguous."""
    twin = file.unnamed_twin()
    if not marks.predecessors:
        if twin and not marks.name:
            _check_not_second(file, twin, marks, holdings)
        return
    mark = twin if marks.name else _old_run(file, marks, holdings) or twin
    if mark is None:
        return
    if not file.lock(mark):
        raise StrategyError(IS_RUNNING)
    file.take_over(mark)
    saved = file.peek(mark)
    marks.former_parameters = saved.parameters if saved else None


def _old_run(file: StopFile, marks: Marks, holdings: Holdings) -> str | None:
    """Return the mark of the old file that still has lots or orders. Edits have left the other files behind."""
    unfinished = {}
    for mark, saved in file.others().items():
        is_same_strategy = mark in (marks.by_parameters(), marks.by_parameters(saved.parameters))
        if is_same_strategy and is_unfinished(mark, saved, holdings):
            unfinished[mark] = saved
    if marks.by_parameters() in unfinished:
        return marks.by_parameters()
    if len(unfinished) > 1:
        raise StrategyError(_describe_choice(file, unfinished, marks))
    return next(iter(unfinished), None)


def is_unfinished(mark: str, saved: Saved, holdings: Holdings) -> bool:
    """Return True if the account still has lots or orders of a saved run."""
    if saved.has_orders and holdings.has_orders({mark}):
        return True
    if (saved.has_orders or saved.rolling or saved.mains) and holdings.lots:  # those orders may have filled since
        return True
    return holdings.still_has(idle_runs.saved_lots(saved), saved.bookmark)


def _describe_choice(file: StopFile, runs: Mapping[str, Saved], marks: Marks) -> str:
    choices = [f"with{idle_runs.options(saved, marks)} ({file.path_of(mark)})" for mark, saved in runs.items()]
    return (
        f"several earlier runs of this strategy have left lots or orders in this account: {'; '.join(choices)}. "
        "Start each one once with those parameters and a --name of its own, or delete the files that you do not need"
    )


def _check_not_second(file: StopFile, twin: str, marks: Marks, holdings: Holdings) -> None:
    """Raise StrategyError if these parameters had their own unfinished run, which the unnamed run would replace."""
    own_saved = file.peek(marks.strategy)
    saved = file.peek(twin)
    if own_saved and saved and own_saved.former_mark != twin and is_unfinished(twin, saved, holdings):
        raise StrategyError(
            "this strategy has two runs with lots or orders in this account. "
            f"Give this one a --name to resume it, or delete {file.path_of(twin)}"
        )
