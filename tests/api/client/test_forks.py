"""A forked process never uses its parent's connections."""

import os
import sys

import pytest
import trio

pytestmark = [pytest.mark.integration, pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")]

PROGRAM = """
import asyncio, multiprocessing, sys
from qaexchange import AsyncClient, SyncClient

url, token = sys.argv[1:]
client = SyncClient([url], timeout_s=60, attempt_timeout_s=60)
copy = client.with_options(timeout_s=50)

def port_of(client):
    client.time()
    return client._http.get(url + "/livez", timeout=60).extensions["network_stream"].get_extra_info("client_addr")[1]

async def connect():
    client = AsyncClient([url], timeout_s=60)
    client.use_token(token)
    return client, await client.open_socket()

async def use_inherited():
    for call in (inherited.time, lambda: socket.subscribe("tick", "cu"), socket.events.__anext__, socket.aclose):
        try:
            await call()
        except RuntimeError as error:
            assert "fork" in str(error)
        else:
            raise AssertionError(call)
    await connect()

def child():
    assert port_of(client) == port_of(copy) != parents
    client.close()
    asyncio.run(use_inherited())

inherited, socket = asyncio.run(connect())
parents = port_of(client)
process = multiprocessing.get_context("fork").Process(target=child)
process.start()
process.join()
assert process.exitcode == 0
client.time()
asyncio.run(socket.subscribe("tick", "cu"))
"""


async def test_a_child_opens_its_own_connections_or_names_the_fork(node):
    alice, _ = await node.add_trader("alice")
    await trio.run_process([sys.executable, "-c", PROGRAM, node.url, node.token(alice)])
