"""The manual's nginx serves through a quick rolling restart. Small servers stand in, as real nodes start too slowly."""

from functools import partial

import httpx
import pytest
import trio

from node.host.security import api_tls, client_tls
from tests.deploy import nginx

pytestmark = pytest.mark.integration


async def answer(stream):
    await stream.receive_some()
    await stream.send_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")


async def test_nginx_serves_although_every_node_has_just_been_down(tmp_path):
    cluster = nginx.cluster_in(tmp_path / "cluster")
    config = cluster.config
    serve = partial(trio.serve_ssl_over_tcp, answer, host="127.0.0.1", https_compatible=True)
    with nginx.in_front_of(cluster, tmp_path / "nginx") as url:
        async with httpx.AsyncClient(verify=client_tls.trust(config), trust_env=False, timeout=60) as http:
            for stopped in config.nodes:
                async with trio.open_nursery() as nursery:
                    for node in config.nodes:
                        if node is not stopped:
                            await nursery.start(serve, node.api.port, api_tls.load(config, node.name).context)
                    statuses = [(await http.post(f"{url}/api/order/submit")).status_code for _ in range(6)]
                    nursery.cancel_scope.cancel()
                assert statuses == [204] * 6, stopped.name
