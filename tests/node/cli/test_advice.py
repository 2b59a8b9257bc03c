"""The help and the error messages name only arguments that a command takes."""

import pytest

from node.cli import main
from node.host.config import default
from qaexchange import OutcomeUnknown, SyncClient


@pytest.mark.parametrize("words", ["", "up", "order submit", "node remove", "settle", "chaos run"])
def test_help_shows_flags_without_a_value(words, capsys):
    assert main([*words.split(), "-h"]) == 0
    shown = capsys.readouterr().out
    assert "--help" in shown and "<bool>" not in shown


@pytest.mark.parametrize(
    ("words", "method", "advice"),
    [
        ("market delist cu2701", "delist", "check whether it was"),
        ("account open main", "open_account", "retry with --id abc"),
    ],
)
def test_an_unknown_outcome_advises_id_only_if_the_command_has_it(words, method, advice, monkeypatch, capsys):
    def time_out(*_, **__):
        error = OutcomeUnknown("no response")
        error.sent_id = "abc"
        raise error

    monkeypatch.setattr("node.cli.credentials.authenticate", lambda *_, **__: None)
    monkeypatch.setattr(SyncClient, method, time_out)
    assert main([*words.split(), "--config", str(default.path())]) == 1
    assert advice in capsys.readouterr().err
