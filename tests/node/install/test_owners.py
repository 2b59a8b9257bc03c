"""Commands that root runs leave every file readable by the service's user."""

import os
import subprocess
import sys

import pytest

from node.cli import main
from node.errors import SecretsError
from node.security import private_files
from tests.node.install.test_bundles import workdir  # noqa: F401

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


def test_the_error_for_a_secret_of_another_user_names_chown(tmp_path):
    secret = tmp_path / "jwt.json"
    private_files.write_new(secret, b"{}")
    os.seteuid(SERVICE)
    try:
        with pytest.raises(SecretsError, match=f"run `chown -R nobody {tmp_path}` as root"):
            private_files.read(secret, "")
    finally:
        os.seteuid(0)
