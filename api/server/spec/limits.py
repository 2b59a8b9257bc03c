"""The table of limits in docs/limits.md, generated from `api.rest.limit_list`.

python -m api.server.spec.limits      # regenerates the table; a test checks it
"""

import re
from pathlib import Path
from typing import Final

from api.rest.limit_list import LIMITS, Values
from node.exchange.limits import quotas

PATH: Final = Path(__file__).parents[3] / "docs" / "limits.md"
_TABLE: Final = re.compile(r"(<!-- begin limits -->\n).*(<!-- end limits -->)", re.DOTALL)


def render_page(text: str) -> str:
    """Return the text of docs/limits.md with its table regenerated."""
    lines = ["| Scope | Limit | Default | When exceeded | Set by |", "|---|---|---|---|---|"]
    for limit in LIMITS:
        number = limit.number(Values())
        most = "none" if number is None else f"{number:,}"
        if isinstance(limit.most, quotas.Quota):
            most += f"; then {limit.most.fair:,}, then 1 (of {limit.most.whole:,} in total)"
        setting = f"`{limit.set_by()}`" if limit.set_by().startswith("[") else limit.set_by()
        lines.append(f"| {limit.whom} | {limit.what} | {most} | {limit.beyond} | {setting} |")
    return _TABLE.sub(lambda found: found[1] + "\n".join(lines) + "\n" + found[2], text)


if __name__ == "__main__":
    PATH.write_text(render_page(PATH.read_text("utf-8")), "utf-8")
