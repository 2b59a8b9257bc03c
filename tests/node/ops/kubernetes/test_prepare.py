"""The chart's first Job makes the keys once, and stores only settings that the nodes can start with."""

import copy
import io
import tarfile
import tempfile
import tomllib
from decimal import Decimal
from pathlib import Path

import pytest
from cryptography import x509

from node.backup.cluster_names import may_descend, new_id
from node.host.config.loader import config_of
from node.host.config.writer import with_table
from node.host.errors import OperatorError
from node.ops.kubernetes import prepare
from tests.node.ops.kubernetes.api_server import ApiServer, release

QUICK = {"api": {"password_cost": 10}, "backup": {"to": "none"}}


def run(server, **changes):
    with tempfile.TemporaryDirectory() as scratch:
        prepare.run(server.client, release(**{"config": QUICK} | changes), Path(scratch))


def bundle(server, node="n1"):
    with tarfile.open(fileobj=io.BytesIO(server.secret("ours-nodes")[f"{node}.tar.gz"])) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


def settings(server):
    return tomllib.loads(bundle(server)["cluster.toml"].decode(), parse_float=Decimal)


def renamed(file, name):
    return with_table(file.decode(), "cluster", {"id": name}).encode()


@pytest.fixture
def server():
    server = ApiServer()
    run(server)
    del server.objects["configmaps/ours-forming"]  # as the second Job does
    return server


def test_keys_are_made_once_and_no_node_gets_the_ca_key(server):
    before = copy.deepcopy(server.objects)
    run(server)
    assert server.objects == before
    old = bundle(server)
    run(server, restart="1")
    new = bundle(server)
    assert {name for name in new if new[name] != old[name]} == {"secrets/tls/n1.pem", "secrets/tls/n1.key"}
    assert server.objects.keys() == before.keys()
    assert server.objects["secrets/ours-keys"] == before["secrets/ours-keys"]
    for node in ("n1", "n2", "n3"):
        assert server.secret("ours-keys")["ca.key"] not in bundle(server, node).values()
    assert "PRIVATE KEY" not in str(server.objects["configmaps/ours-public"])


def test_two_installs_of_one_release_name_get_different_cluster_names(server):
    other = ApiServer()
    run(other)
    name = settings(server)["cluster"]["id"]
    assert name != settings(other)["cluster"]["id"]
    assert name.startswith("ours")
    assert not may_descend(name, "ours") and not may_descend(new_id(name), "ours")


def test_an_existing_exchange_keeps_its_cluster_name(server):
    keys = server.secret("ours-keys")
    keys["cluster.toml"] = renamed(keys["cluster.toml"], "ours")
    server.client.write_secret("ours-keys", keys)
    run(server, restart="1")
    assert settings(server)["cluster"]["id"] == "ours"


def test_a_long_release_name_leaves_room_for_the_random_suffix():
    server = ApiServer()
    run(server, name="a" * 32)
    assert tomllib.loads(server.secret("a" * 32 + "-keys")["cluster.toml"].decode())["cluster"]["id"] != "a" * 32


@pytest.mark.parametrize("writes", range(4))
def test_an_interrupted_first_run_can_be_repeated(writes):
    server = ApiServer()
    server.writes_left = writes
    with pytest.raises(OperatorError):
        run(server, wait_seconds=0)
    server.writes_left = float("inf")
    run(server)
    assert "configmaps/ours-forming" in server.objects
    assert bundle(server)["secrets/tls/ca.pem"] == server.secret("ours-keys")["ca.pem"]


def test_a_setting_changes_only_its_key_and_can_be_undone(server):
    expected = settings(server)
    contracts = [{"exchange": "SHFE", "product": "rb", "pre_settlement": 3000, "limit_rate": Decimal("0.07")}]
    api = QUICK["api"] | {"token_hours": 2, "login_days": None}
    run(server, config=QUICK | {"api": api, "contracts": contracts})
    assert settings(server) == expected | {"api": expected["api"] | {"token_hours": 2}, "contracts": contracts}
    run(server)
    assert settings(server) == expected


def test_new_public_names_get_new_certificates(server):
    run(server, public_names=["ours-api", "exchange.example.com"], config={"tls": {"names": ["10.0.0.9"]}})
    certificate = x509.load_pem_x509_certificate(bundle(server)["secrets/tls/n1.pem"])
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"ours-0.ours", "ours-api", "exchange.example.com", "10.0.0.9"} <= {str(name.value) for name in names}


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"config": {"api": {"token_hours": -1, "tokn": 1}}}, "(?s)config.api.token_hours = -1.*config.api.tokn"),
        ({"config": {"api": 5}}, "config.api = 5"),
        ({"config": {"tls": [{}]}}, "config.tls"),
        ({"config": {"tls": {"names": "one"}}}, "config.tls.names"),
        ({"config": {"cluster": {"id": "other"}}}, "config.cluster"),
        ({"config": {"nodes": []}}, "config.nodes"),
        ({"config": {"tls": {"clients": "plain"}}}, "config.tls"),
        ({"config": {"raft": {"election_max_ms": 4000}}}, "raise submit_timeout_ms to 4000"),
        ({"nodes": 5}, "has 3 nodes.*docs/kubernetes.md"),
    ],
)
def test_invalid_values_change_nothing(server, changes, message):
    before = copy.deepcopy(server.objects)
    with pytest.raises(OperatorError, match=message):
        run(server, **changes)
    assert server.objects == before


def add_stateful_set(server, size, **more):
    claim = {"spec": {"resources": {"requests": {"storage": size}}, **more}}
    server.objects["statefulsets/ours"] = {"spec": {"volumeClaimTemplates": [claim]}}


@pytest.mark.parametrize(
    ("stored", "changes", "message"),
    [
        ({}, {"storage_size": "100Gi"}, "storage.size = '100Gi'.*'50Gi'"),
        ({}, {"storage_size": "50G"}, "storage.size = '50G'.*'50Gi'"),
        ({}, {"storage_class": "fast"}, "storage.className = 'fast'.*''"),
        ({"storageClassName": "fast"}, {}, "storage.className = ''.*'fast'"),
    ],
)
def test_other_storage_changes_nothing(server, stored, changes, message):
    add_stateful_set(server, "50Gi", **stored)
    before = copy.deepcopy(server.objects)
    with pytest.raises(OperatorError, match=f"{message}.*docs/kubernetes.md#grow-the-volumes"):
        run(server, config={"api": {"token_hours": 2}}, **changes)
    assert server.objects == before


@pytest.mark.parametrize(
    ("size", "stored"),
    [
        ("50Gi", "50Gi"),
        ("1.5Gi", "1536Mi"),
        ("1024Ti", "1Pi"),
        ("1000G", "1T"),
        ("1.5M", "1500k"),
        ("1.1Gi", "1181116006400m"),
        ("1.0001Gi", "1073849198183m"),
    ],
)
def test_the_same_storage_is_accepted_as_kubernetes_writes_it(server, size, stored):
    add_stateful_set(server, stored, storageClassName="fast")
    run(server, config={"api": {"token_hours": 2}}, storage_size=size, storage_class="fast")
    assert settings(server)["api"]["token_hours"] == 2


def test_volumes_without_their_keys_get_no_new_ones():
    server = ApiServer()
    server.objects["persistentvolumeclaims/data-ours-4"] = {}
    with pytest.raises(OperatorError, match="data-ours-4 exists"):
        run(server)
    assert len(server.objects) == 1


def test_keys_from_a_restore_replace_the_bundles_and_never_let_a_cluster_form(server):
    keys = server.secret("ours-keys")
    keys["cluster.toml"] = renamed(keys["cluster.toml"], "ours-1a2b3c")
    server.client.write_secret("ours-keys", keys)
    run(server)
    assert settings(server)["cluster"]["id"] == "ours-1a2b3c"
    assert "configmaps/ours-forming" not in server.objects

    del keys["ca.key"]
    server.client.write_secret("ours-keys", keys)
    with pytest.raises(OperatorError, match=r"lacks ca\.key"):
        run(server)


@pytest.mark.parametrize("source", ["a restore", "another exchange of the same name"])
def test_an_unfinished_install_does_not_let_empty_volumes_form_under_other_keys(server, source):
    unfinished = ApiServer()
    run(unfinished)
    if source == "a restore":
        keys = unfinished.secret("ours-keys")
        keys["cluster.toml"] = renamed(keys["cluster.toml"], "ours-1a2b3c")
    else:
        keys = server.secret("ours-keys")
    unfinished.client.write_secret("ours-keys", keys)
    run(unfinished)
    assert "configmaps/ours-forming" not in unfinished.objects


def test_a_new_exchange_admits_no_anonymous_users_and_deletes_no_history(server):
    config = config_of(Path("cluster.toml"), bundle(server)["cluster.toml"].decode(), {})
    assert not (config.api.open_registration or config.api.public_fund_metrics or config.backup.to)
    assert not config.history.archive_days and not config.history.retention(created_at_level=15)


@pytest.mark.parametrize("backup", [{}, {"to": ""}, {"to": None}, {"to": "/backups"}, {"every_minutes": 60}])
def test_a_new_exchange_needs_a_bucket_or_none(backup):
    server = ApiServer()
    with pytest.raises(OperatorError, match=r"config\.backup\.to.*s3://BUCKET.*none"):
        run(server, config={"backup": backup})
    assert not server.objects
    run(server, config=QUICK | {"backup": {"to": "s3://bucket/exchange", "endpoint": "https://storage.invalid"}})
    assert settings(server)["backup"]["to"] == "s3://bucket/exchange"


def test_an_existing_exchange_needs_no_store_and_may_keep_but_not_choose_a_directory(server):
    run(server, config={})
    with pytest.raises(OperatorError, match="'/backups': a pod has no directory"):
        run(server, config={"backup": {"to": "/backups"}})
    public = server.objects["configmaps/ours-public"]["data"]
    public["cluster.toml"] = with_table(public["cluster.toml"], "backup", {"to": "/backups"})
    run(server, config={"backup": {"to": "/backups"}})
    assert settings(server)["backup"]["to"] == "/backups"


@pytest.mark.parametrize(("values", "has_chosen"), [(QUICK, True), ({}, False)])
def test_the_nodes_know_whether_their_operator_chose_to_have_no_backups(server, values, has_chosen):
    run(server, config=values)
    config = config_of(Path("cluster.toml"), bundle(server)["cluster.toml"].decode(), {})
    assert (config.backup.to, config.declines_backups) == ("", has_chosen)
