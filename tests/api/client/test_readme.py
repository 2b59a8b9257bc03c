"""The examples in the client's README run unmodified, in order, against a real node."""

from __future__ import annotations

import re
from pathlib import Path

import trio

import qaexchange
from tests.api.exchange import Node

README = Path(qaexchange.__file__).parents[2] / "README.md"


async def test_the_readme_examples_run(node: Node) -> None:
    examples = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)
    assert len(examples) == 4
    for example in examples:
        here = re.sub(r"http://127\.0\.0\.1:810\d", node.url, example)
        with trio.fail_after(100):
            await trio.to_thread.run_sync(exec, compile(here, README.name, "exec"), {})
    (account,) = node.machine.accounts.values()
    assert len(account.orders) == 4 and not account.live
