"""A node's secrets and certificates, which are reloaded when their files change."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import Final

import trio

from api.access.identity.seals import Seals
from api.access.identity.tokens import KeysError, TokenKeys
from api.access.tls import Handshakes
from api.context.monitoring.problems import peer_certificate, report
from consensus.ports import ReplicaStatus
from node.host.config.loader import CERTIFICATE_WARN_DAYS, ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime import entropy
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields
from node.host.security import api_tls, certificates, client_tls, disk_identity, exposure, sealing, token_key
from node.host.security.secrets import load_administrator, load_signing_keys
from node.server.parts import Tasks
from qaexchange.bodies.admin.cluster import Problem

log = logging.getLogger(__name__)

KEYS_POLL_S: Final = 5.0


class SecurityPart:
    def __init__(self, config: ClusterConfig, name: str, clock: Clock) -> None:
        """Raises SecretsError or IdentityError if the files from `qaexchange init` are missing or invalid."""
        self._config = config
        self._name = name
        self._clock = clock
        self.administrator = load_administrator(config)
        self.peer_credentials = certificates.load(config, name, clock)
        self._api_certificate = api_tls.load(config, name)
        self.disk = disk_identity.load(config, name)
        exposure.check(config, name)
        signing = load_signing_keys(config)
        self.own_key = token_key.load_or_generate(config, name)
        self.keys = TokenKeys(signing.active, signing.keys)
        self.seals = Seals(*sealing.load(config), entropy.random_bytes)
        self.trust = client_tls.trust(config)
        self.tls = None
        if self._api_certificate is not None:
            self.tls = Handshakes(self._api_certificate.context, self._api_certificate.files)

    def tasks(self) -> Tasks:
        return {"key_reload": self._reload_keys, "certificate_reload": self._reload_certificate}

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        yield from peer_certificate(self._name, self.peer_days_left(), CERTIFICATE_WARN_DAYS)
        if self._api_certificate is not None:
            yield from report("api_certificate", self._api_certificate.warning(self._clock), self._name)

    def peer_days_left(self) -> int | None:
        return self.peer_credentials.days_left(self._clock) if self.peer_credentials is not None else None

    def api_days_left(self) -> int | None:
        return self._api_certificate.days_left(self._clock) if self._api_certificate is not None else None

    def warn_of_exposure(self) -> None:
        node = self._config.node(self._name)
        for address in exposure.not_chosen(self._config, node).values():
            log.warning("%s: passwords and tokens are sent unencrypted; %s", address, exposure.REMEDY)
        if warning := certificates.ca_key_warning(self._config):
            log.warning(warning)

    async def _reload_keys(self) -> None:
        """Reload the signing and encryption keys when their files change (`qaexchange rotate-keys`)."""
        last_error = ""
        while True:
            await trio.sleep(KEYS_POLL_S)
            try:
                found = load_signing_keys(self._config)
                if (found.active, found.keys) != (self.keys.active, self.keys.keys):
                    self.keys.take(found.active, found.keys)
                    log.info("reloaded the signing keys", extra=fields(active=found.active, known=len(found.keys)))
                self.seals.take(*sealing.load(self._config))
                last_error = ""
            except (SecretsError, KeysError) as error:
                if str(error) != last_error:
                    log.warning("cannot reload the signing keys; keeping the current ones: %s", error)
                last_error = str(error)

    async def _reload_certificate(self) -> None:
        """Reload the API certificate when its files change. New connections get the new certificate."""
        logged = ""
        while self._api_certificate is not None and self.tls is not None:
            text = ""
            try:
                found = await trio.to_thread.run_sync(api_tls.load, self._config, self._name, self._api_certificate)
                if found is not None and found is not self._api_certificate:
                    self._api_certificate = found
                    self.tls.context, self.tls.shown = found.context, found.files
                    log.info("reloaded the API certificate", extra=fields(expires=found.expires))
                    continue
            except SecretsError as error:
                text = f"cannot reload the API certificate; keeping the current one: {error}"
            if text and text != logged:
                log.warning(text)
            logged = text
            await trio.sleep(KEYS_POLL_S)
