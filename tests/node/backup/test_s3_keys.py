"""Where a bucket's keys come from. Every service that hands out a role is a scripted server on loopback."""

import json
import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qs

import pytest

from node.backup.bucket import Bucket
from node.backup.s3_keys import Keys, KeySource
from node.host.errors import SecretsError
from tests.scripted_http import Response, scripted_server

VALID = {"access_key_id": "d", "secret_access_key": "e"}


@pytest.fixture
def source(tmp_path):
    return KeySource(tmp_path, "r1")


@pytest.fixture
def file(tmp_path):
    (tmp_path / "s3.json").touch(0o600)
    return tmp_path / "s3.json"


@pytest.fixture(autouse=True)
def roles(monkeypatch):
    """Stand in for the instance metadata and for STS. The look-up of an instance role stays off."""
    with scripted_server() as server:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.url)
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", server.url)
        yield server


@pytest.fixture
def instance(roles, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "false")
    return roles


@pytest.fixture
def pod(roles, tmp_path, monkeypatch):
    (tmp_path / "token").write_text("the-pods-token")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backups")
    return roles


def role_keys(key_id, minutes=360):
    expiry = f"{datetime.now(UTC) + timedelta(minutes=minutes):%Y-%m-%dT%H:%M:%SZ}"
    keys = {"AccessKeyId": key_id, "SecretAccessKey": "s", "Token": "t", "Expiration": expiry}
    return Response(body=json.dumps(keys))


def instance_role(key_id, minutes=360):
    return [Response(body="metadata-token"), Response(body="backups"), role_keys(key_id, minutes)]


def test_the_file_comes_before_the_environment_and_both_before_a_role(source, instance, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "a")
    with pytest.raises(SecretsError, match="the environment: AWS_SECRET_ACCESS_KEY is empty"):
        source.current()
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "b")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "c")
    assert source.current() == Keys("a", "b", "c")
    file = tmp_path / "s3.json"
    file.write_text(json.dumps(VALID))
    file.chmod(0o644)
    with pytest.raises(SecretsError, match="mode 0644 gives other users access"):
        source.current()
    file.chmod(0o600)
    assert source.current() == Keys("d", "e")
    assert instance.requests == []


def test_a_bucket_with_keys_asks_the_instance_nothing(source, file, instance, monkeypatch):
    monkeypatch.setenv("AWS_DEFAULTS_MODE", "auto")
    file.write_text(json.dumps(VALID))
    with scripted_server(Response(204)) as storage:
        Bucket("s3://vault", storage.url, "r1", source.current).delete("a.tar")
    assert "Credential=d/" in storage.requests[0].headers["authorization"]
    assert instance.requests == []


def test_a_broken_link_is_not_replaced_by_a_role(source, instance, tmp_path):
    (tmp_path / "s3.json").symlink_to(tmp_path / "unmounted")
    with pytest.raises(SecretsError, match=r"s3\.json: missing; write"):
        source.current()
    assert instance.requests == []


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"access_key_id": "…"}, "access_key_id must be printable ASCII, and character 1 is not"),
        ({"secret_access_key": "hidden\u3000x"}, "secret_access_key must be printable ASCII, and character 7 is not"),
        ({"session_token": "hidden\nx"}, "session_token must be printable ASCII, and character 7 is not"),
        ({"secret_access_key": " "}, "secret_access_key is empty"),
        ({"hidden": "x"}, "must be a JSON object with the strings access_key_id"),
    ],
)
def test_invalid_keys_are_refused_without_being_shown(source, file, instance, keys, problem):
    file.write_text(json.dumps(VALID | keys))
    with pytest.raises(SecretsError, match=problem) as refused:
        source.current()
    assert "hidden" not in str(refused.value)
    assert instance.requests == []


def test_the_file_is_utf_8_with_or_without_a_byte_order_mark(source, file):
    file.write_text(json.dumps(VALID), "utf-8-sig")
    assert source.current() == Keys("d", "e")
    file.write_text(json.dumps(VALID), "utf-16")
    with pytest.raises(SecretsError, match=r"s3\.json: .*UTF-16.*save it as UTF-8"):
        source.current()


def test_an_instance_role_is_cached_and_renewed_before_it_expires(source, instance):
    instance.responses += [*instance_role("expiring", minutes=1), *instance_role("renewed")]
    source.current()
    assert source.current() == source.current() == Keys("renewed", "s", "t")
    assert len(instance.requests) == 6


def test_a_role_that_is_attached_later_is_found(source, instance):
    instance.responses += [Response(body="metadata-token"), Response(404)]
    with pytest.raises(SecretsError, match=r"s3\.json: missing, and no AWS role was found; write .* or set AWS_"):
        source.current()
    instance.responses[:] = instance_role("attached")
    assert source.current().access_key_id == "attached"


def test_a_containers_role(source, roles, monkeypatch):
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", roles.url)
    roles.responses.append(role_keys("container"))
    assert source.current() == Keys("container", "s", "t")


def test_the_role_of_a_service_account_signs_the_requests(source, pod):
    expiry = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    keys = "<AccessKeyId>pod</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>"
    result = f"<Credentials>{keys}<Expiration>{expiry}</Expiration></Credentials>"
    name = "AssumeRoleWithWebIdentityResult"
    pod.responses.append(Response(body=f"<Response><{name}>{result}</{name}></Response>"))
    with scripted_server(Response(204)) as storage:
        Bucket("s3://vault", storage.url, "r1", source.current).delete("a.tar")
    assert parse_qs(pod.requests[0].body.decode())["WebIdentityToken"] == ["the-pods-token"]
    assert "Credential=pod/" in storage.requests[0].headers["authorization"]
    assert storage.requests[0].headers["x-amz-security-token"] == "t"


def test_a_refused_role_is_reported_with_its_reason(source, pod):
    pod.responses.append(Response(403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"))
    with pytest.raises(SecretsError, match=r"cannot get the keys of the AWS role: .*AccessDenied"):
        source.current()


@pytest.mark.integration
def test_a_process_that_a_test_starts_asks_for_no_role(roles, tmp_path):
    program = "from pathlib import Path; from node.backup.s3_keys import KeySource; KeySource(Path(), 'r1').current()"
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True)
    assert "no AWS role was found" in done.stderr
    assert roles.requests == []


def test_the_suite_hides_the_machines_roles_and_keys(source, roles):
    stand_ins = {"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL_STS"}
    assert {name for name in os.environ if name.startswith("AWS_")} - stand_ins == {"AWS_EC2_METADATA_DISABLED"}
    with pytest.raises(SecretsError, match="no AWS role was found"):
        source.current()
    assert roles.requests == []
