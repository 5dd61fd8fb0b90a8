"""Checks a server against its own /openapi.json: conformance.py URL, with a cluster-admin's token in COVEY_TOKEN.

The server has a simulated driver, an image and a kernel named `base`, and a node `a`. This validates the document, makes
a successful call for each kind of resource, and then lets schemathesis generate valid and invalid requests for every
operation. COVEY_FUZZ_SEED and COVEY_FUZZ_EXAMPLES (per operation) change that run.

Left out, since they cannot work here:
- WebSockets, the watches and the wait for an exit, which do not end;
- `follow` and `wait` in generated requests, since a log or an operation may never end;
- the download of a file and the shutdown, which rightly give 503: this node has no tar archives and no boot ID.
"""

import json
import os
import re
import sys
from collections import Counter
from pathlib import Path

import openapi_spec_validator
import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st
from jsonschema import Draft202012Validator
from schemathesis.checks import not_a_server_error
from schemathesis.core.failures import FailureGroup
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
    status_code_conformance,
)

CHECKS = [not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance]
SEED = int(os.environ.get("COVEY_FUZZ_SEED", "1"))
EXAMPLES = int(os.environ.get("COVEY_FUZZ_EXAMPLES", "5"))
PATIENCE = 120
URL = sys.argv[1]

PROGRAM = {"arguments": ["sleep"]}
# Calls that must succeed, in this order. Each resource is named `seed`.
SEEDS = [
    ("POST /v1/tenants", {"name": "seed"}),
    ("PATCH /v1/tenants/{name}/quota", {"limits": {"vms": 10}}),
    ("POST /v1/roles", {"name": "seed", "permissions": ["vm:read"]}),
    ("POST /v1/roles/{name}/grant", {"subject": "user:ann"}),
    ("POST /v1/tokens", {"name": "seed", "role": "viewer"}),
    ("POST /v1/cluster/tokens", {"ttl": "1h"}),
    ("POST /v1/networks", {"name": "seed"}),
    ("POST /v1/secrets", {"name": "seed", "value": "text", "hosts": ["a.example"]}),
    ("POST /v1/volumes", {"name": "seed", "sizeBytes": 64 << 20}),
    ("POST /v1/vms", {"name": "seed", "image": "base", "noNetwork": True, "labels": {"a": "b"}, "program": PROGRAM}),
    ("PATCH /v1/vms/{name}", {"description": "text"}),
    ("POST /v1/vms/{name}/exec", {"command": ["cat"], "stdin": "text"}),
    ("POST /v1/services", {"name": "shop", "settings": {"replicas": 0}, "vm": {"image": "base", "noNetwork": True}}),
    ("PATCH /v1/services/{name}", {"force": True}),
    ("POST /v1/snapshots", {"name": "seed", "machine": "seed"}),
    ("POST /v1/pools", {"name": "seed", "snapshot": "seed", "size": 1}),
    (
        "POST /v1/tasks",
        {"vm": {"name": "seed", "image": "base", "noNetwork": True, "program": {"arguments": ["exit", "0"]}}},
    ),
    ("POST /v1/volumes/{name}/resize", {"sizeBytes": 128 << 20}),
    ("POST /v1/images/{name}/tag", {"name": "tagged"}),
    (
        "POST /v1/registries/check-login",
        {"registry": "registry.test", "credentials": {"user": "a", "password": "right"}},
    ),
    ("PATCH /v1/nodes/{name}", {"labels": {"a": "b"}}),
]
LISTS = "vms tasks volumes networks snapshots pools operations events images kernels nodes tenants tokens roles audit"
LEFT_OUT = ("GET /v1/vms/{name}/file", "POST /v1/system/shutdown")
NAMES = {"images": "base", "kernels": "base", "nodes": "a", "services": "shop"}


class Run:
    def __init__(self):
        self.http = requests.Session()
        self.http.trust_env = False
        self.headers = {"Authorization": f"Bearer {os.environ['COVEY_TOKEN']}"}
        document = self.http.get(f"{URL}/openapi.json", timeout=PATIENCE).json()
        openapi_spec_validator.validate(document)
        # Otherwise many of the invalid requests would only lack the token.
        del document["security"]
        self.document = document
        self.events = {}
        for path, item in document["paths"].items():
            for method, definition in item.items():
                # OpenAPI 3.1 cannot describe the data of events, so `check_events` does.
                if stream := definition["responses"].get("200", {}).get("content", {}).get("text/event-stream"):
                    stream.pop("schema", None)
                    self.events[f"{method.upper()} {path}"] = stream["x-event-data"]
        self.operations = {
            operation.label: operation
            for operation in (result.ok() for result in schemathesis.openapi.from_dict(document).get_all_operations())
            if "101" not in operation.definition.raw["responses"]
            and not operation.path.startswith("/v1/watch/")
            and not operation.path.endswith("/wait")
            and operation.label not in LEFT_OUT
        }
        self.names = dict(NAMES)
        self.statuses = Counter()
        self.succeeded = set()
        self.failures = {}

    def path_parameters(self, operation):
        name = self.names.get(operation.path.split("/")[2], "seed")
        return {parameter.name: name for parameter in operation.path_parameters}

    def send(self, case):
        label = case.operation.label
        response = case.call(base_url=URL, session=self.http, headers=self.headers, timeout=PATIENCE)
        self.statuses[response.status_code] += 1
        if response.status_code == 200:
            self.succeeded.add(label)
        if response.headers.get("content-type") == ["text/event-stream"]:
            self.check_events(label, response.text)
        try:
            case.validate_response(response, checks=CHECKS)
        except FailureGroup as group:
            for failure in group.exceptions:
                request = f"{response.request.method} {response.request.url} {response.request.body!r}"
                self.failures.setdefault(
                    f"{label}: {failure.title}: {failure.message[:200]}",
                    f"{request[:1500]}\n  {response.status_code} {response.text[:500]}",
                )
        return response

    def check_events(self, label, text):
        for kind, data in re.findall(r"^(?:event: (\w+)\n)?data: (.*)$", text, re.MULTILINE):
            schema = {"": self.events[label], "end": {}, "error": {"$ref": "#/components/schemas/Problem"}}[kind]
            Draft202012Validator({**schema, "components": self.document["components"]}).validate(json.loads(data))

    def succeed(self, label, body=None):
        operation = self.operations[label]
        query = {"wait": "true"} if any(parameter.name == "wait" for parameter in operation.query) else {}
        content = {} if body is None else {"body": body, "media_type": "application/json"}
        response = self.send(operation.Case(path_parameters=self.path_parameters(operation), query=query, **content))
        assert response.status_code == 200, f"{label}: {response.text}"
        return response.json()

    def create_resources(self):
        for label, body in SEEDS:
            self.succeed(label, body)
        for kind in LISTS.split():
            items = self.succeed(f"GET /v1/{kind}")["items"]
            assert items, f"no {kind} to check against the schema"
            if kind == "operations":
                self.names[kind] = items[0]["metadata"]["id"]
        for label in self.operations:
            # A backup needs a store, which this daemon lacks.
            if label.startswith("GET") and label.count("/") == 3 and label.endswith("}") and "/backup" not in label:
                self.succeed(label)

    def fuzz(self, operation):
        example = dict(SEEDS).get(operation.label, {})

        @seed(SEED)
        @settings(
            max_examples=EXAMPLES,
            database=None,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        @given(st.one_of([operation.as_strategy(mode) for mode in schemathesis.GenerationMode]))
        def generated(case):
            query = {name: value for name, value in (case.query or {}).items() if name not in ("wait", "follow")}
            case.query = query
            self.send(case)
            # The first bad field ends a request, so each one is also sent alone, to a resource that exists.
            existing = {"path_parameters": self.path_parameters(operation)}
            is_json = isinstance(case.body, dict)
            for name, value in query.items():
                self.send(operation.Case(query={name: value}, **existing))
            for name, value in case.body.items() if is_json else []:
                body = example | ({"name": f"n{self.statuses.total()}"} if "name" in example else {}) | {name: value}
                self.send(operation.Case(body=body, media_type="application/json", **existing))

        generated()
        self.send(operation.Case(path_parameters=self.path_parameters(operation)))


def harm(operation):
    """Operations that take away what others need come last."""
    last = ("/stop", "/kill", "/pause", "/suspend", "/rename", "/drain", "/shutdown", "/leave")
    return (operation.method.upper() == "DELETE", operation.path.endswith(last), operation.method.upper() != "GET")


def main():
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "generated requests must have no route out"
    run = Run()
    run.create_resources()
    for operation in sorted(run.operations.values(), key=harm):
        run.fuzz(operation)
    for failure, call in run.failures.items():
        print(f"{failure}\n  {call}\n")
    print(f"seed {SEED}: {len(run.succeeded)} of {len(run.operations)} operations returned 200; {dict(run.statuses)}")
    assert not run.failures
    # Requests that the token or a rate limit stopped would have tested nothing.
    run.succeed("GET /v1/auth/whoami")
    assert not run.statuses[429]
    print("conformance: passed")


if __name__ == "__main__":
    main()
