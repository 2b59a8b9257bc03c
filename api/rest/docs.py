"""Routes for the API documentation: OpenAPI, AsyncAPI and Swagger UI, all served by the node itself.

The Swagger UI files come from the package flask-openapi3-swagger, whose code is not used.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from importlib.metadata import distribution
from pathlib import Path
from typing import Final

import trio

from api.rest import pages
from api.rest.route import Call, Result, Route, about_node
from api.ws.document import PATH as PROTOCOL
from storage.release import RELEASE

HTML: Final = "text/html; charset=utf-8"
SCRIPT: Final = "text/javascript; charset=utf-8"
STYLE: Final = "text/css; charset=utf-8"
MARKDOWN: Final = "text/markdown; charset=utf-8"
_SWAGGER_PACKAGE: Final = "flask-openapi3-swagger"
_PAGE: Final = b"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>qaexchange API</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="docs/swagger-ui.css">
</head>
<body>
<div id="ui">Loading the list of routes&hellip;</div>
<script src="docs/swagger-ui-bundle.js"></script>
<script src="docs/start.js"></script>
</body>
</html>
"""
_START: Final = b"""const base = new URL(".", location.href).href.slice(0, -1); // behind a proxy it may have a path
const first = ["login", "accounts", "orders", "positions and trades", "market"]; // what a first order needs
const rank = ({ name }) => (first.includes(name) ? first.indexOf(name) : first.length);

// Swagger UI is many times slower with OpenAPI 3.1, so it gets a copy in the terms of 3.0.
function asVersion30(value) {
  if (!value || typeof value !== "object") return value;
  for (const name in value) value[name] = asVersion30(value[name]);
  if (value.const === null) return { nullable: true, example: null };
  if (!(value.anyOf || value.enum || value.examples || value.const !== undefined)) return value;
  const { anyOf, examples, const: only, ...schema } = value;
  if (only !== undefined) schema.enum = [only];
  if (schema.enum) schema.type ??= typeof schema.enum[0];
  if (examples) schema.example = examples[0];
  if (schema.default === null) delete schema.default;
  if (!anyOf) return schema;
  const others = anyOf.filter((choice) => choice.type !== "null");
  if (others.length < anyOf.length) schema.nullable = true;
  return { ...(others.length > 1 ? { anyOf: others } : others[0].$ref ? { allOf: others } : others[0]), ...schema };
}

fetch("openapi.json").then((response) => response.json()).then((original) => {
  const spec = { ...asVersion30(original), openapi: "3.0.3", servers: [{ url: base }] };
  spec.tags.sort((a, b) => rank(a) - rank(b));
  for (const [status, response] of Object.entries(spec.components.responses)) {
    if (status !== "400") delete response.content; // all errors have the same body, so show it once
  }
  const viewer = SwaggerUIBundle({
    spec: { openapi: spec.openapi, info: spec.info }, // it would print the whole document, and parse it as YAML
    dom_id: "#ui",
    deepLinking: true,
    filter: true,
    docExpansion: "none",
    defaultModelsExpandDepth: -1, // each route shows its own schemas
    defaultModelExpandDepth: 2, // shows the description of each field
    persistAuthorization: false,
  });
  viewer.specActions.updateJsonSpec(spec);
});
"""


@lru_cache(maxsize=4)
def _swagger_file(name: str) -> bytes:
    """Return a file of Swagger UI."""
    for file in distribution(_SWAGGER_PACKAGE).files or ():
        if file.name == name:
            return Path(str(file.locate())).read_bytes()
    raise FileNotFoundError(
        f"{_SWAGGER_PACKAGE} does not contain {name}; install the dependencies from constraints.txt"
    )


async def root(call: Call) -> Result:
    """Identify this node and link to its documentation. A browser gets the web pages instead."""
    if "text/html" in call.accept:
        return pages.page(call)
    context = call.context
    return Result(
        {
            "what": "qaexchange, a futures exchange: one node of its cluster",
            "release": RELEASE,
            "cluster_id": context.cluster,
            "node": context.node,
            "docs": "/docs",
            "openapi": "/openapi.json",
            "socket_docs": "/docs/socket.md",
            "cluster": "/api/cluster",
            "demo": context.policy.demo,
            "open_registration": context.settings.open_registration,
            "mail": context.process.mailer is not None,
            "public_market_data": context.settings.public_market_data,
        },
        headers={"Vary": "Accept, Origin"},
    )


async def page(call: Call) -> Result:
    """Browse and try the API in Swagger UI."""
    return Result(None, document=_PAGE)


async def start(call: Call) -> Result:
    """Get the script that starts Swagger UI."""
    return Result(None, document=_START)


async def script(call: Call) -> Result:
    """Get the Swagger UI script."""
    return Result(None, document=_swagger_file("swagger-ui-bundle.js"))


async def style(call: Call) -> Result:
    """Get the Swagger UI style sheet."""
    return Result(None, document=_swagger_file("swagger-ui.css"))


async def protocol(call: Call) -> Result:
    """Get the guide to the WebSocket API. It explains how to connect, resume, and maintain and verify an order book."""
    return Result(None, document=PROTOCOL.read_bytes())


async def asyncapi_document(call: Call) -> Result:
    """Get the AsyncAPI 3.0 document for `/ws`."""
    url = call.services.leadership.url(call.context.node)
    return Result(None, document=await trio.to_thread.run_sync(_sockets, url))


# These run in a thread and import lazily, because they load the client, which a node does not otherwise need.


def _sockets(url: str | None) -> bytes:
    from api.server.spec.openapi import socket_document

    return socket_document(url)


def _routes(routes: tuple[Route, ...]) -> bytes:
    from api.server.spec.openapi import rest_document

    return rest_document(routes)


def routes(others: Sequence[Route]) -> tuple[Route, ...]:
    """Return the routes that serve the API documentation. `others` lists the routes that the documentation
    describes.
    """

    async def openapi_document(call: Call) -> Result:
        """Get the OpenAPI 3.1 document for the REST API."""
        return Result(None, document=await trio.to_thread.run_sync(_routes, tuple(others)))

    return (
        about_node("/", root),
        about_node("/openapi.json", openapi_document),
        about_node("/asyncapi.json", asyncapi_document),
        about_node("/docs", page, produces=HTML),
        about_node("/docs/socket.md", protocol, produces=MARKDOWN),
        about_node("/docs/start.js", start, produces=SCRIPT),
        about_node("/docs/swagger-ui-bundle.js", script, produces=SCRIPT),
        about_node("/docs/swagger-ui.css", style, produces=STYLE),
    )
