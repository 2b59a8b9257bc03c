"""A restore copies the secrets that cannot be generated anew, and names those it lacks."""

import pytest

from node.backup import carried_secrets
from node.cli import main
from node.exchange.identity.credentials import SecondFactor
from node.host.security import private_files, sealing, secrets
from tests.node.backup.nodes import configure, records_of, write_node
from tests.node.exchange.driver import Driver

SERVICES = """
[backup]
to = "s3://bucket/exchange"
endpoint = "http://127.0.0.1:9"
[mail]
host = "127.0.0.1"
user = "exchange"
sender = "exchange@example.com"
"""


@pytest.fixture
def exchange():
    exchange = Driver()
    exchange.account()
    return exchange


def old_node(config, exchange):
    return write_node(config, records_of([(index, time_ns, [raw]) for index, time_ns, raw in exchange.log]), 3)


def test_the_sealing_key_and_service_credentials_are_copied_and_token_keys_are_not(exchange, tmp_path, capsys):
    config = configure(tmp_path, "[api]\npassword_cost = 10\n" + SERVICES)
    node = old_node(config, exchange)
    secrets.initialise(config)
    private_files.replace(config.secrets_dir, {"s3.json": b"{}", "mail_password": b"not a real one"})
    words = ["restore", str(node), "--config", str(config.path), "--to", str(tmp_path / "new")]
    assert main([*words, "--until", str(exchange.machine.index)]) == 0
    out = capsys.readouterr().out
    assert "sealing.json, s3.json, mail_password" in out
    assert out.count("WARNING") == out.count("the backup store cannot be read") == 1
    copies = tmp_path / "new" / "data" / "secrets"
    for name in ("sealing.json", "s3.json", "mail_password"):
        assert private_files.read(copies / name, "") == (config.secrets_dir / name).read_bytes()
    assert (copies / "jwt.json").read_bytes() != (config.secrets_dir / "jwt.json").read_bytes()


def test_each_missing_secret_is_named(exchange, tmp_path):
    config = configure(tmp_path, SERVICES)
    config.secrets_dir.mkdir(parents=True)
    sealing.make(config)
    (user,) = exchange.machine.users.values()

    def named():
        return [message.split()[0] for message in carried_secrets.missing(config, exchange.machine)]

    user.factor = SecondFactor(f"{sealing.load(config)[0]}.sealed", 0, [], 0)
    assert named() == ["s3.json", "mail_password"]
    user.factor = SecondFactor("another-key.sealed", 0, [], 0)
    assert named() == ["sealing.json", "s3.json", "mail_password"]
