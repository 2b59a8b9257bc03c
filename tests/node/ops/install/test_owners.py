"""Commands that root runs leave every file readable by the service's user."""

import io
import os
import subprocess
import sys
import tarfile

import pytest

from node.cli import main
from node.host.errors import SecretsError
from node.host.security import owners, private_files
from node.ops.install import restored_data
from tests.node.host.security.test_disk_identity import TEXT, configure
from tests.node.ops.install.test_bundles import workdir  # noqa: F401

pytestmark = pytest.mark.skipif(sys.platform == "win32" or os.geteuid() != 0, reason="needs root")

SERVICE = 65534


@pytest.mark.parametrize("has_lost_its_disk", [False, True])
def test_the_service_keeps_its_files(has_lost_its_disk, workdir, tmp_path, monkeypatch):  # noqa: F811
    machine = tmp_path / "machine"
    machine.mkdir()
    monkeypatch.chdir(machine)
    bundle = str(workdir / "bundles/n1.tar.gz")
    assert main(["join", bundle]) == 0
    subprocess.run(["chown", "-R", str(SERVICE), "data"], check=True)
    if has_lost_its_disk:
        subprocess.run(["rm", "-r", "data/n1"], check=True)
    assert main(["join", bundle, "--replace"]) == 0
    os.chown("cluster.toml", SERVICE, SERVICE)
    assert main(["backup", "schedule", "--keep", "3"]) == 0
    assert [path for path in machine.rglob("*") if path.stat().st_uid != SERVICE] == []
    assert (machine / "data/n1/identity.json").exists()


@pytest.mark.parametrize(
    ("secret", "advice"),
    [
        ("data/secrets/jwt.json", "chown -R nobody {}/data/secrets"),
        ("data/secrets/tls/n1.key", "chown -R nobody {}/data/secrets"),
        ("etc/ssl/private/shop.key", "chown nobody {}/etc/ssl/private/shop.key"),
    ],
)
def test_the_error_for_a_secret_of_another_user_gives_away_only_our_files(secret, advice, tmp_path):
    path = tmp_path / secret
    path.parent.mkdir(parents=True)
    private_files.write_new(path, b"{}")
    os.seteuid(SERVICE)
    try:
        with pytest.raises(SecretsError, match=f"run `{advice.format(tmp_path)}` as root"):
            private_files.read(path, "")
    finally:
        os.seteuid(0)


def test_a_key_in_a_directory_of_root_keeps_its_owner(tmp_path):
    private_files.write_new(tmp_path / "jwt.json", b"old")
    os.chown(tmp_path / "jwt.json", SERVICE, SERVICE)
    private_files.replace(tmp_path, {"jwt.json": b"new", "other.json": b"new"})
    assert {path.name: path.stat().st_uid for path in tmp_path.iterdir()} == {"jwt.json": SERVICE, "other.json": 0}


def test_files_behind_a_link_are_not_given_away(tmp_path):
    for name in ("data", "elsewhere"):
        (tmp_path / name).mkdir()
    (tmp_path / "elsewhere/key").touch()
    (tmp_path / "data/n1").symlink_to(tmp_path / "elsewhere")
    os.chown(tmp_path / "data", SERVICE, SERVICE)
    owners.match_directory(tmp_path / "data/n1")
    assert (tmp_path / "elsewhere/key").stat().st_uid == 0


def test_restored_data_belongs_to_the_owner_of_a_mounted_node_directory(tmp_path):
    config = configure(tmp_path, TEXT)
    directory = config.node_dir("n1")
    directory.mkdir(parents=True, exist_ok=True)
    os.chown(directory, SERVICE, SERVICE)
    with tarfile.open(tmp_path / "n1.tar.gz", "w:gz") as bundle:
        bundle.addfile(tarfile.TarInfo(f"{restored_data.PREFIX}n1/raft/1.wal"), io.BytesIO())
    restored_data.unpack(tmp_path / "n1.tar.gz", config, "n1")
    assert {path.name: path.stat().st_uid for path in directory.rglob("*")} == {"raft": SERVICE, "1.wal": SERVICE}
