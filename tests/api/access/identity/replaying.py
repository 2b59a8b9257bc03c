"""Helpers that keep a node in the middle of replaying its log, and try a credential over each protocol."""

import json
from contextlib import contextmanager
from unittest import mock

import httpx
import trio
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.trio.client import connect

from consensus.protocol.raft import Raft
from tests.api.exchange import client, order

ACCEPTED, REJECTED, RETRY = "accepted", "rejected", "retry"


@contextmanager
def replaying_up_to(index):
    """Let no node apply entries after `index` until the block ends. Elections and commits go on."""
    apply_entries = Raft._SyncObj__applyLogEntries

    def apply_some(raft):
        committed = raft._SyncObj__raftCommitIndex
        raft._SyncObj__raftCommitIndex = min(committed, index)
        apply_entries(raft)
        raft._SyncObj__raftCommitIndex = committed
        return False

    with mock.patch.object(Raft, "_SyncObj__applyLogEntries", apply_some):
        yield


async def restart_and_elect(cluster, offset_ns=0):
    """Restart the only node, and return it as soon as it has won the election."""
    await cluster.stop("n1")
    node = await cluster.start("n1", offset_ns=offset_ns)
    while not node.replica.leads():  # noqa: ASYNC110 (no event tells it)
        await trio.sleep(0.002)
    return node


def _verdict(error):
    return REJECTED if error["retry"] == "no" else RETRY


def verdict_of(reply: httpx.Response):
    """An order that fails a risk check has passed authentication."""
    if reply.status_code == 200:
        return ACCEPTED
    verdict = _verdict(reply.json()["error"])
    return ACCEPTED if verdict == REJECTED and reply.status_code not in (401, 403) else verdict


async def by_write(node, credential, account_id):
    async with client(node) as http:
        body = order(account_id, time_condition="IOC")
        return verdict_of(await http.post("/api/order/submit", json=body, headers=_header(credential)))


async def by_read(node, credential, account_id):
    async with client(node) as http:
        return verdict_of(await http.get(f"/api/account/{account_id}", headers=_header(credential)))


async def by_stale_read(node, credential, account_id):
    async with client(node) as http:
        return verdict_of(await http.get(f"/api/account/{account_id}?level=stale", headers=_header(credential)))


async def by_auth_message(node, credential, account_id):
    async with connect(node.ws_url, proxy=None) as socket:
        await socket.send(json.dumps({"type": "auth", "token": credential}))
        return await _welcome(socket)


async def by_handshake(node, credential, account_id):
    try:
        async with connect(node.ws_url, proxy=None, additional_headers=_header(credential)) as socket:
            return await _welcome(socket)
    except InvalidStatus as refusal:
        return _verdict(json.loads(refusal.response.body)["error"])


async def by_diff_handshake(node, credential, account_id):
    """Ask for quotes, which need the handshake's credential if market data is not public."""
    try:
        async with connect(f"{node.ws_url}/diff/md", proxy=None, additional_headers=_header(credential)) as socket:
            await socket.send(json.dumps({"aid": "subscribe_quote", "ins_list": "SHFE.cu2701"}))
            while True:
                await socket.send(json.dumps({"aid": "peek_message"}))
                frame = await socket.recv()
                if '"notify"' in frame:
                    return REJECTED
                if "last_price" in frame:
                    return ACCEPTED
    except InvalidStatus, ConnectionClosed:
        return RETRY


async def _welcome(socket):
    message = json.loads(await socket.recv())
    if message["type"] != "auth_response":
        return RETRY
    return ACCEPTED if message["success"] else _verdict(message["error"])


def _header(credential):
    return {"Authorization": f"Bearer {credential}"}


WAYS = (by_write, by_read, by_stale_read, by_auth_message, by_handshake, by_diff_handshake)
