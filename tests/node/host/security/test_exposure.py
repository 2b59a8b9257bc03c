"""A new exchange takes no passwords over the network without TLS, unless its operator chose that."""

import pytest

from node.host.config.loader import CLASSROOM, load_config
from node.host.errors import ConfigError
from node.host.runtime.clock import SystemClock
from node.host.security import disk_identity, exposure, secrets
from node.ops.install import preflight
from node.server.parts.security import SecurityPart

NODE = '[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n'
HTTP = 'api_listen = "0.0.0.0:8101"\n'
FIX = 'fix = "192.0.2.1:9101"\n'
PROXY = 'api.trusted_proxies = ["192.0.2.10"]\n'


def configure(directory, listeners, settings="", environ=None):
    path = directory / "cluster.toml"
    path.write_text(f'cluster.id = "t"\ntls.links = "plain"\n{settings}{NODE}{listeners}')
    return load_config(path, environ or {})


@pytest.mark.parametrize(
    ("listeners", "settings", "named"),
    [(HTTP, "", "HTTP on 0.0.0.0:8101"), (HTTP, 'tls.clients = "plain"\n', "HTTP"), (FIX, PROXY, "FIX on 192.0.2.1")],
)
def test_a_new_node_refuses_and_a_node_with_data_starts(tmp_path, listeners, settings, named):
    config = configure(tmp_path, listeners, settings)
    secrets.initialise(config)
    disk_identity.create_founders(config)
    with pytest.raises(ConfigError, match=f"plain {named}.*allow_unencrypted"):
        SecurityPart(config, "n1", SystemClock())
    (problem,) = preflight.startup_problems(config, "n1")
    assert named in problem

    disk_identity.begin(config, "n1")
    SecurityPart(config, "n1", SystemClock())
    assert not list(preflight.startup_problems(config, "n1"))
    assert any("allow_unencrypted" in warning for warning in preflight.config_warnings(config))


@pytest.mark.parametrize(
    ("listeners", "settings", "environ"),
    [
        ('fix = "localhost:9101"\n', "", {}),
        (HTTP + FIX, 'tls.clients = "tls"\n', {}),
        (HTTP + FIX, "tls.allow_unencrypted = true\n", {}),
        (HTTP, PROXY, {}),
        (HTTP, "", {CLASSROOM: "yes"}),
    ],
)
def test_loopback_tls_or_a_choice_lets_a_new_node_start(tmp_path, listeners, settings, environ):
    config = configure(tmp_path, listeners, settings, environ)
    disk_identity.create_founders(config)
    exposure.check(config, "n1")
    assert not any("allow_unencrypted" in warning for warning in preflight.config_warnings(config))


def test_an_empty_node_may_join_an_existing_exchange(tmp_path):
    config = configure(tmp_path, HTTP)
    disk_identity.join(config, "n1")
    exposure.check(config, "n1")
    assert exposure.not_chosen(config, config.node("n1"))


@pytest.mark.parametrize("setting", ["", "api.refuse_common_passwords = false\n"])
def test_allowing_common_passwords_is_reported(tmp_path, setting):
    warnings = preflight.config_warnings(configure(tmp_path, "", setting))
    assert any("refuse_common_passwords" in warning for warning in warnings) == bool(setting)
