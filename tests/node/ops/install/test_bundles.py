"""Multi-machine setup: `init --hosts`, bundles and `join`."""

from __future__ import annotations

import json
import os
import socket
import tarfile
from pathlib import Path

import pytest

from node.cli import main
from node.host.config.loader import load_config
from node.host.errors import ConfigError
from node.ops.install import hosts, preflight
from node.ops.local.ports import free_ports


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working directory, after `init --hosts` for three loopback hosts."""
    directory = tmp_path / "workdir"
    directory.mkdir()
    monkeypatch.chdir(directory)
    api, raft = free_ports(2)
    assert main(["init", "--hosts", f"localhost:{api}:{raft},127.0.0.1,127.0.0.2", "--id", "ours"]) == 0
    return directory


def names_in(bundle: Path) -> set[str]:
    with tarfile.open(bundle) as archive:
        return set(archive.getnames())


def tree(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_bundles_hold_only_their_own_key_and_never_the_ca_key(workdir: Path) -> None:
    shared = {"bundle.json", "cluster.toml", "secrets/jwt.json", "secrets/admin.json"}
    shared |= {"secrets/sealing.json", "secrets/tls/ca.pem"}
    for name in ("n1", "n2", "n3"):
        bundle = workdir / "bundles" / f"{name}.tar.gz"
        assert names_in(bundle) == {*shared, f"secrets/tls/{name}.pem", f"secrets/tls/{name}.key"}
        assert bundle.stat().st_mode & 0o777 == 0o600
    assert names_in(workdir / "bundles/clients.tar.gz") == {"bundle.json", "cluster.toml", "secrets/tls/ca.pem"}
    assert (workdir / "data/secrets/tls/ca.key").exists()


def test_generated_configuration_is_safe_for_a_network(workdir: Path) -> None:
    config = load_config()
    assert (config.id, config.tls.clients, config.tls.links) == ("ours", "tls", "mutual")
    assert not config.accounts.self_service_funding
    assert [node.name for node in config.nodes] == ["n1", "n2", "n3"]
    assert config.nodes[0].raft_bind.host == "0.0.0.0"
    assert config.nodes[0].api_url.startswith("https://localhost:")
    reported = list(preflight.config_warnings(config))
    assert not any("unencrypted" in line or "create money" in line for line in reported), reported


@pytest.mark.integration
def test_join_is_idempotent_and_keeps_the_disk_identity(workdir: Path, tmp_path: Path, capsys) -> None:
    bundle = workdir / "bundles/n1.tar.gz"
    there = tmp_path / "machine"
    assert main(["join", str(bundle), "--to", str(there)]) == 0
    assert "Installed n1 of cluster 'ours'" in capsys.readouterr().out
    config = load_config(there / "cluster.toml")
    assert list(preflight.startup_problems(config, "n1")) == []
    identity = json.loads((there / "data/n1/identity.json").read_bytes())
    assert (identity["joining"], identity["began"]) == (False, False)
    assert not (there / "data/n2").exists()
    before = tree(there)
    assert main(["join", str(bundle), "--to", str(there)]) == 0
    assert tree(there) == before
    # Installing a new certificate must not change the disk identity.
    assert main(["node", "bundle", "n1"]) == 0
    assert main(["join", str(bundle), "--to", str(there)]) == 1
    assert "n1.pem: already exists and differs" in capsys.readouterr().err
    assert tree(there) == before
    assert main(["join", str(bundle), "--to", str(there), "--replace"]) == 0
    after = tree(there)
    assert {name for name in before if after[name] != before[name]} == {
        "data/secrets/tls/n1.pem",
        "data/secrets/tls/n1.key",
    }
    # Each edit on the machine is named, and stays in a copy.
    file = there / "cluster.toml"
    edits = {
        "cluster.toml.old": file.read_text("utf-8").replace("open_registration = false", "open_registration = true"),
        "cluster.toml.old.2": "not TOML",
    }
    for text in edits.values():
        file.write_text(text, "utf-8")
        assert main(["join", str(bundle), "--to", str(there), "--replace"]) == 0
    assert "have changed:\n  [api] open_registration: true -> false\nTo keep" in capsys.readouterr().out
    assert {path.name: path.read_text("utf-8") for path in there.glob("*.old*")} == edits


def test_a_used_port_stops_join_but_an_unknown_host_does_not(
    workdir: Path, tmp_path: Path, monkeypatch, capsys
) -> None:
    there = tmp_path / "machine"
    node = load_config().nodes[0]
    find = socket.getaddrinfo

    def unknown(host: str, *arguments: object, **more: object) -> object:
        if host == "127.0.0.2":
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return find(host, *arguments, **more)

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    with socket.create_server(("127.0.0.1", node.api.port)):
        assert main(["join", "bundles/n1.tar.gz", "--to", str(there)]) == 1
    reported = capsys.readouterr().err
    assert f"api_listen = '0.0.0.0:{node.api.port}': Address already in use" in reported
    assert reported.endswith("Nothing was changed\n")
    assert not there.exists()
    for name in ("n1", "clients"):
        assert main(["join", f"bundles/{name}.tar.gz", "--to", str(there / name)]) == 0
        assert "WARNING: 127.0.0.2, the host of n3, does not resolve" in capsys.readouterr().out


@pytest.mark.integration
@pytest.mark.parametrize("wrong", ["open", "cut", "foreign"])
def test_invalid_or_world_readable_bundle_is_rejected(workdir: Path, tmp_path: Path, capsys, wrong: str) -> None:
    bundle = workdir / "bundles/n1.tar.gz"
    if wrong == "open":
        bundle.chmod(0o644)
    elif wrong == "cut":
        bundle.write_bytes(bundle.read_bytes()[:-400])
    else:
        with tarfile.open(bundle, "w:gz") as archive:
            archive.add("cluster.toml", "../cluster.toml")
    assert main(["join", str(bundle), "--to", str(tmp_path / "machine")]) == 2
    expected = {"open": "run `chmod 600", "cut": "copy it again", "foreign": "unexpected entry '../cluster.toml'"}
    assert expected[wrong] in capsys.readouterr().err
    assert not (tmp_path / "machine").exists()


@pytest.mark.integration
def test_node_bundle_adds_a_new_host(workdir: Path, tmp_path: Path, capsys) -> None:
    os.environ.pop("QAEXCHANGE_CONFIG", None)
    assert main(["node", "bundle", "n4"]) == 2
    assert "add it with --host HOST" in capsys.readouterr().err
    assert main(["node", "bundle", "n4", "--host", "127.0.0.1"]) == 0
    new = load_config().node("n4")
    assert (new.joins, str(new.api), str(new.raft)) == (True, "127.0.0.1:8102", "127.0.0.1:7102")
    assert main(["join", "bundles/n4.tar.gz", "--to", str(tmp_path / "machine")]) == 0
    out = capsys.readouterr().out
    assert "`qaexchange node add n4`" in out and "`qaexchange node replace OLD n4`" in out
    assert json.loads((tmp_path / "machine/data/n4/identity.json").read_bytes())["joining"]


@pytest.mark.integration
@pytest.mark.parametrize("has_lost_its_log", [False, True])
def test_replace_rejects_only_a_node_bundle_of_another_cluster(workdir, tmp_path, capsys, has_lost_its_log):
    there, other = tmp_path / "machine", tmp_path / "other"
    other.mkdir()
    addresses = ",".join(f"{node.api}:{node.raft.port}" for node in load_config().nodes)
    assert main(["init", "--hosts", addresses, "--id", "theirs", "--config", str(other / "cluster.toml")]) == 0

    def join(bundle):
        return main(["join", str(bundle), "--to", str(there), "--replace"])

    assert join(workdir / "bundles/n1.tar.gz") == 0
    identity = there / "data/n1/identity.json"
    identity.write_text(json.dumps(json.loads(identity.read_bytes()) | {"began": has_lost_its_log}))
    before = tree(there)
    capsys.readouterr()
    assert join(other / "bundles/n1.tar.gz") == 1
    said = " ".join(capsys.readouterr().err.split())
    assert "is for cluster 'theirs'" in said and "belongs to cluster 'ours'" in said
    assert tree(there) == before
    assert join(workdir / "bundles/n1.tar.gz") == 0
    assert join(other / "bundles/clients.tar.gz") == 0


@pytest.mark.integration
def test_client_bundle_has_no_secrets(workdir: Path, tmp_path: Path) -> None:
    assert main(["join", "bundles/clients.tar.gz", "--to", str(tmp_path / "desk")]) == 0
    assert set(tree(tmp_path / "desk")) == {"cluster.toml", "data/secrets/tls/ca.pem"}


@pytest.mark.integration
def test_join_is_refused_where_commands_would_keep_reading_the_local_file(workdir, tmp_path, capsys):
    there = tmp_path / "clone"
    there.mkdir()
    (there / "cluster.local.toml").write_text("")
    assert main(["join", str(workdir / "bundles/clients.tar.gz"), "--to", str(there), "--replace"]) == 1
    assert "cluster.local.toml: commands read this file" in capsys.readouterr().err
    assert tree(there) == {"cluster.local.toml": b""}


def test_form_without_must_name_a_minority_of_the_other_members(workdir, capsys):
    for names, said in ((["n9"], "another node (n2, n3)"), (["n1"], "another"), (["n2", "n3"], "a majority")):
        assert main(["serve", "--node", "n1", *(f"--form-without={name}" for name in names)]) == 2
        assert said in capsys.readouterr().err


def test_existing_cluster_is_not_overwritten(workdir: Path, capsys) -> None:
    before = tree(workdir)
    assert main(["init", "--hosts", "a,b,c"]) == 2
    assert "already exists; nothing was changed" in capsys.readouterr().err
    assert tree(workdir) == before


def test_hosts_are_read_with_and_without_ports() -> None:
    found = hosts.read("a, b:443 ,[::1]:8443:7443,a")
    assert [(str(one.api), str(one.raft)) for one in found] == [
        ("a:8101", "a:7101"),
        ("b:443", "b:7101"),
        ("[::1]:8443", "[::1]:7443"),
        ("a:8102", "a:7102"),
    ]
    for wrong in ("", "a,,b", "a:x", "::1", "10.0.0.256", "a:99999", "0.0.0.0"):
        with pytest.raises(ConfigError):
            hosts.read(wrong)


@pytest.mark.integration
@pytest.mark.parametrize("interface", ["0.0.0.0", "127.0.0.1"])
def test_a_new_node_serves_fix_like_the_others(workdir, interface):
    path, fix = load_config().path, f'fix = "127.0.0.1:9101"\nfix_listen = "{interface}:9101"'
    path.write_text(path.read_text().replace('name = "n1"', f'name = "n1"\n{fix}'))
    for name, host, port in (("n4", "127.0.0.4", 9101), ("n5", "127.0.0.1", 9102)):
        assert main(["node", "bundle", name, "--host", host]) == 0
        new = load_config().node(name)
        assert (new.fix, new.fix_listen) == (f"{host}:{port}", f"{interface}:{port}")


@pytest.mark.parametrize(
    ("command", "value"),
    [
        ("backup schedule --to store --every 6h", 'to: "s3://BUCKET/PREFIX", config.backup.every_minutes: 360'),
        ("rotate-keys --certificates", "`restart`"),
        ("rotate-keys --force", "`restart`"),
        ("node bundle n4 --host 127.0.0.4", "`nodes`"),
    ],
)
def test_an_edit_that_the_next_start_would_undo_is_refused(workdir, monkeypatch, capsys, command, value):
    monkeypatch.setenv("QAEXCHANGE_REPLACE", "yes")
    before = tree(workdir)
    assert main(command.split()) == 2
    assert value in capsys.readouterr().err
    assert tree(workdir) == before


def test_each_new_deployment_gets_a_name_of_its_own(tmp_path):
    names = set()
    for path in (tmp_path / "test/cluster.toml", tmp_path / "live/cluster.toml"):
        path.parent.mkdir()
        assert main(["init", "--hosts", "127.0.0.1", "--config", str(path)]) == 0
        names.add(load_config(path).id)
    assert len(names) == 2
