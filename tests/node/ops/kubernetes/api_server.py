"""A stand-in for the Kubernetes API that keeps objects in a dictionary."""

import base64
import json

import httpx

from node.ops.kubernetes.client import Kubernetes
from node.ops.kubernetes.release import Release


def release(**changes):
    values = {"name": "ours", "nodes": 3, "public_names": ["ours-api"], "config": {}, "restart": "", "wait_seconds": 60}
    storage = {"storage_size": "50Gi", "storage_class": ""}
    return Release(**values | storage | changes)


class ApiServer:
    def __init__(self):
        self.objects = {}  # by paths such as "secrets/ours-keys"
        self.writes_left = float("inf")
        self.fails = lambda path: False
        self.failure = 503
        http = httpx.Client(base_url="https://kubernetes.invalid", transport=httpx.MockTransport(self._answer))
        self.client = Kubernetes(http, "trading")

    def _answer(self, request):
        group, _, path = request.url.path.partition("/namespaces/trading/")
        assert group == ("/apis/apps/v1" if path.startswith("statefulsets/") else "/api/v1")
        if self.fails(path):
            return httpx.Response(self.failure)
        if request.method == "PATCH":
            self.writes_left -= 1
            if self.writes_left < 0:
                return httpx.Response(503)
            sent = json.loads(request.content)
            if request.headers["Content-Type"] != "application/merge-patch+json":
                self.objects[path] = sent
            elif path in self.objects:
                merged = self.objects[path]["data"] | sent["data"]
                self.objects[path]["data"] = {key: value for key, value in merged.items() if value is not None}
        if request.method == "DELETE" and self.objects.pop(path, None):
            return httpx.Response(200)
        return httpx.Response(200, json=self.objects[path]) if path in self.objects else httpx.Response(404)

    def secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.objects[f"secrets/{name}"]["data"].items()}
