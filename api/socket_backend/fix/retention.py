"""Divides the limited room for FIX reports and ClOrdIDs among the sessions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence


def fair_share(sizes: Iterable[int], room: int) -> int:
    """Return the size to which the largest holders must shrink, so that all of them fit into `room`.

    >>> fair_share([1, 50, 90], 41), fair_share([1, 2], 10)
    (20, 9)
    """
    ordered, share = sorted(sizes), 0
    for index, size in enumerate(ordered):
        share = room // (len(ordered) - index)
        if size > share:
            break
        room -= size
    return share


def surplus[T](groups: Sequence[Sequence[T]], size: Callable[[T], int], room: int) -> Iterator[tuple[T, int]]:
    """Yield each holder that exceeds its share of `room`, and by how much.

    The room is divided among the groups first, so that a group gains nothing from having many members.
    """
    of_group = fair_share((sum(map(size, group)) for group in groups), room)
    for group in groups:
        share = fair_share(map(size, group), of_group)
        for holder in group:
            if (over := size(holder) - share) > 0:
                yield holder, over
