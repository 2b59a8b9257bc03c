"""Tests of `qaexchange replay` that need no recording."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli import main
from node.ops.replay import instrument


def test_directory_without_a_recording_is_rejected_before_anything_starts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["replay", "lobster", str(tmp_path), "--start-cluster"]) == 1
    assert "must hold one *_message_10.csv[.xz], found: none" in capsys.readouterr().err


def test_suggested_toml_matches_the_replay_instrument() -> None:
    terms = instrument.listing()
    assert (terms.instrument_id, terms.tick_units, terms.volume_multiple) == (instrument.INSTRUMENT_ID, 100, 1)
    assert terms.position_limit == 0
