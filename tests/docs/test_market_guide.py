"""The commands and programs of docs/market.md run on a real `qaexchange up`, and print what the guide shows."""

import re
import signal
import time
from contextlib import suppress
from pathlib import Path

import pytest

from qaexchange import ClientError, SyncClient
from tests.docs.test_tutorials import PORTS, ROOT, Reader
from tests.markdown_steps import Step, as_script, check_output, shell, steps_in
from tests.node.prices.playback import ticks


@pytest.mark.integration
@pytest.mark.timeout(400)
def test_a_reader_completes_the_market_guide(tmp_path: Path, qaexchange: Path) -> None:
    reader, screen = Reader(tmp_path, qaexchange), tmp_path / "up.txt"
    (tmp_path / "ticks").mkdir()
    ticks.one_day(tmp_path / "ticks")
    parts: list[list[Step]] = []
    for step in steps_in(reader.read(ROOT / "docs/market.md")):
        if step.commands.startswith("qaexchange up"):
            parts.append([])
        parts[-1].append(step)
    assert len(parts) == 2
    screen.touch()
    for number, (start, *steps) in enumerate(parts):
        script, output = tmp_path / "steps.sh", tmp_path / f"told-{number}"
        (tmp_path / "up.sh").write_text(f"source .venv/bin/activate\nexec >> {screen} 2>&1\nexec {start.commands}")
        with (
            shell(tmp_path / "up.sh", reader.environ) as up,
            SyncClient([f"http://127.0.0.1:{reader.ports[port]}" for port in PORTS[:3]]) as client,
        ):
            while True:
                assert up.poll() is None, screen.read_text("utf-8")
                with suppress(ClientError):
                    if client.playback().state == "paused" if number else client.orderbook("m").bids:
                        break
                time.sleep(0.1)
            password = re.findall(r"password: (\S+)", screen.read_text("utf-8"))[0]
            script.write_text(f"source .venv/bin/activate\nexec <<< {password}\n{as_script(steps)}", "utf-8")
            output.mkdir()
            with shell(script, reader.environ | {"OUTPUT": str(output)}) as bash:
                check_output(steps, output, bash.wait())
            up.send_signal(signal.SIGINT)
            assert up.wait() == 0
