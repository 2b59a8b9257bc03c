"""Walk users or accounts in id order, a batch at a time, while the state may change between batches.

Ids ascend in insertion order but have gaps: closed accounts leave the state, and a restore skips ids.
"""

from __future__ import annotations

from bisect import bisect_right


def batch_after[T](by_id: dict[str, T], prefix: str, after: int, size: int) -> tuple[list[T], int]:
    """Return the next batch of up to `size` users or accounts whose id number is above `after`.

    Also return the value of `after` for the next call. The batch is empty only when no items remain.

    >>> users = {"U00000001": "ada", "U00000002": "bob", "U00900000": "eve"}
    >>> batch_after(users, "U", 0, 5), batch_after(users, "U", 2, 5), batch_after(users, "U", 900_000, 5)
    ((['ada', 'bob'], 2), (['eve'], 900000), ([], 900000))
    """

    def number_of(text: str) -> int:
        return int(text[len(prefix) :])

    if not by_id or number_of(next(reversed(by_id))) <= after:
        return [], after
    ids = [text for number in range(after + 1, after + 1 + size) if (text := f"{prefix}{number:08d}") in by_id]
    if not ids:  # copy all keys only if there is a gap in the ids
        every = list(by_id)
        start = bisect_right(every, after, key=number_of)
        ids = every[start : start + size]
    return [by_id[text] for text in ids], number_of(ids[-1])
