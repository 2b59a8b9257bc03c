"""Says in plain words which field a decoder rejected, and why, so that a form can show it beside its own label."""

from __future__ import annotations

import re
from typing import Final

_PLACE: Final = re.compile(r" - at `\$\.([\w.\[\]]{1,200})`")
_MISSING: Final = re.compile(r"Object missing required field `(\w{1,64})`")
# msgspec's complaints and those of our decoding hooks, each with its English and Chinese text. The first match counts.
_PROBLEMS: Final = (
    (r"Expected `str` of length >= 1\b", "must not be empty", "不能为空"),
    (r"Expected `str` of length >= (\d+)", "must have at least {} characters", "至少 {} 个字符"),
    (r"Expected `str` of length <= (\d+)", "must have at most {} characters", "最多 {} 个字符"),
    (r"Expected `array` of length >= (\d+)", "needs at least {}", "至少需要 {} 项"),
    (r"Expected `array` of length <= (\d+)", "takes at most {}", "最多 {} 项"),
    (r"Expected `\w+` >= (\S+)", "must be at least {}", "不能小于 {}"),
    (r"Expected `\w+` <= (\S+)", "must be at most {}", "不能大于 {}"),
    (r"Expected `\w+` > (\S+)", "must be above {}", "须大于 {}"),
    (r"Expected `\w+` < (\S+)", "must be below {}", "须小于 {}"),
    (r"Expected `int\b", "must be a whole number", "须为整数"),
    (r"Expected `(?:number|float)\b", "must be a number", "须为数字"),
    (r"Expected `str` matching", "does not have the required format", "格式不正确"),
    (r"Invalid (?:enum )?value", "is not one of the allowed values", "不是可选的值"),
    (r"Invalid .*date", "must be a date such as 2027-01-20", "须为日期，如 2027-01-20"),
    (r"\S+ has more than four decimals", "must have at most four decimals", "最多四位小数"),
    (r"\S+ is outside the allowed range of (±\d+)", "must be within {}", "须在 {} 以内"),
    (r"", "is not valid", "无效"),
)


def problem_details(message: str) -> dict[str, str]:
    """Return `field`, `problem` and `problem_zh` for a decoder's message, or nothing if it names no field."""
    place = _PLACE.search(message)
    if missing := _MISSING.match(message):
        field = f"{place[1]}.{missing[1]}" if place else missing[1]
        return {"field": field, "problem": "is required", "problem_zh": "不能为空"}
    for pattern, english, chinese in _PROBLEMS:
        if place and (match := re.match(pattern, message)):
            values = match.groups()
            return {"field": place[1], "problem": english.format(*values), "problem_zh": chinese.format(*values)}
    return {}
