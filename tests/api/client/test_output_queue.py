"""Every line is written once and in order, or is counted in a report at the place where it is missing."""

import multiprocessing
import random
import re
import sys
import threading
from functools import partial

import pytest

from qaexchange import output_queue
from qaexchange.output_queue import OUTPUT, OutputQueue


@pytest.mark.parametrize("seed", range(5))
def test_each_line_is_written_in_order_or_reported(seed, monkeypatch, capsys):
    monkeypatch.setattr(output_queue, "WRITES_MAX", 10)
    monkeypatch.setattr(output_queue, "WAIT_S", 0.001)
    chance = random.Random(seed)
    queue = OutputQueue()
    is_flowing = threading.Event()

    def write(number):
        is_flowing.wait()
        print(number, file=sys.stderr)

    for number in range(300):
        queue.put(partial(write, number))
        if number > 20 and chance.random() < 0.2:
            chance.choice([is_flowing.set, is_flowing.clear])()
    is_flowing.set()
    queue.flush()

    lines = capsys.readouterr().err.splitlines()
    assert lines[10].startswith("Dropped")
    expected = 0
    for line in lines:
        if report := re.fullmatch(r"Dropped (\d+) lines while the output was blocked\.", line):
            expected += int(report[1])
        else:
            assert int(line) == expected
            expected += 1
    assert expected == 300


def test_a_full_queue_keeps_what_may_not_be_dropped(monkeypatch):
    monkeypatch.setattr(output_queue, "WRITES_MAX", 1)
    queue = OutputQueue()
    is_flowing = threading.Event()
    written = []
    queue.put(is_flowing.wait)
    queue.put(partial(written.append, "line"))
    queue.put(partial(written.append, "cursor"), may_drop=False)
    is_flowing.set()
    queue.flush()
    assert written == ["cursor"]


def test_a_closed_pipe_reaches_the_caller():
    def write():
        raise BrokenPipeError

    queue = OutputQueue()
    with pytest.raises(BrokenPipeError):
        queue.put(write)
        queue.flush()


def test_a_write_that_fails_late_is_raised_at_the_end():
    is_flowing = threading.Event()

    def write():
        is_flowing.wait()
        raise OSError("No space left on device")

    queue = OutputQueue()
    queue.put(write)
    is_flowing.set()
    with pytest.raises(OSError, match="No space"):
        queue.flush()


def test_a_forked_process_writes_although_its_parent_is_blocked(tmp_path):
    is_flowing = threading.Event()
    OUTPUT.put(is_flowing.wait)
    child = multiprocessing.get_context("fork").Process(target=OUTPUT.put, args=[(tmp_path / "written").touch])
    child.start()
    child.join()
    is_flowing.set()
    OUTPUT.flush()
    assert (tmp_path / "written").exists()
