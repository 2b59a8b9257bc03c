"""The API server of a node, its web pages and the Python client.

Each layer imports only those below it (DESIGN.md):

* `server` accepts connections, and hands them to the protocols.
* `rest`, `ws`, `diff`, `fix`, `ctp` and `shm` are the protocols.
* `transport` has the HTTP and WebSocket code that they share.
* `services` has the objects that all connections share, and the logins and metrics that need them.
* `socket_backend` lets socket code use the exchange through plain values.
* `operations` builds commands, runs queries and builds responses.
* `context` holds the parts of the node that the API uses.
* `access` decides who may do what, and how often.
* `base` has the errors, schemas, settings and ports.

`web` holds the pages, and `client/src` the package `qaexchange`: the Python client and the response types.
"""

import storage.user_modules  # noqa: F401 (installs an import hook)
