"""Sends spans and asks for them without pause, through the Services of a release, and checks each answer."""

import contextlib
import hashlib
import http.client
import itertools
import json
import secrets
import socket
import ssl
import threading
import time
import urllib.parse
from collections import Counter
from collections.abc import Callable
from typing import Any

from cluster import eventually
from cluster.waiting import PATIENCE
from release import PORTS, Release

# A batch is one request. Its traces have a root and a child, and all its spans have its number.
TRACES, SPANS = 10, 20
PAUSE_SECONDS = 0.3
# A client notices after this time that the node of its peer is lost. A slow answer does not count.
SILENCE_SECONDS = 5


class Refused(Exception):
    """An answer with another status than 200."""


class Load:
    """Runs within its context. Each answer must have each span once that was acknowledged before the question."""

    def __init__(
        self,
        release: Release,
        headers: dict[str, str] | None = None,
        tls: ssl.SSLContext | None = None,
        with_downtime: bool = False,
    ) -> None:
        # While the only pod restarts, requests get no answer, or 503.
        self.with_downtime = with_downtime
        self.headers, self.tls, self.namespace = headers or {}, tls, release.namespace
        # Through the gateway, if the release has one.
        self.ways = {name: "gateway" if release.pods("gateway") else name for name in ("distributor", "query-frontend")}
        self.services = {name: release.service(way) for name, way in self.ways.items()}
        self.name, self.start = f"load-{secrets.token_hex(4)}", int(time.time()) - 60
        self.acknowledged: list[int] = []
        # Batches that were acknowledged before the last round of questions that was answered.
        self.confirmed = 0
        self.wrong: list[str] = []
        self.unanswered: list[str] = []
        self.slowest = 0.0
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self._repeat, args=(step,)) for step in (self._send, self._ask)]

    def __enter__(self) -> "Load":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        print(
            f"{self.confirmed * SPANS} acknowledged spans were counted. The slowest answer took {self.slowest:.1f} s.",
            f"{len(self.wrong)} answers were wrong, and {len(self.unanswered)} requests had none.",
        )

    def check(self, connections_may_fail: bool = False) -> None:
        """Waits until spans that are sent from now on were found, too. No answer so far may have been wrong."""
        wanted = len(self.acknowledged) + 2
        eventually("new spans are found", lambda: self.wrong or self.confirmed >= wanted)
        assert not self.wrong, "\n".join(self.wrong)
        assert connections_may_fail or self.with_downtime or not self.unanswered, "\n".join(self.unanswered)

    def check_again(self, release: Release) -> None:
        """After the load has ended: a new installation must have all its spans."""
        self.services = {name: release.service(way) for name, way in self.ways.items()}
        self._ask(0)

    def _get(self, path: str, **parameters: Any) -> Any:
        """The answer of the query-frontend, for all the time since the load began."""
        query = urllib.parse.urlencode({"start": self.start, "end": int(time.time()) + 60} | parameters)
        began = time.monotonic()
        answer = self.request("query-frontend", f"{path}?{query}", None, self.headers)
        self.slowest = max(self.slowest, time.monotonic() - began)
        return answer

    def _repeat(self, step: Callable[[int], None]) -> None:
        for number in itertools.count():
            try:
                step(number)
            except (OSError, http.client.HTTPException) as error:
                self.unanswered.append(f"{time.strftime('%T')} {step.__name__}: {error!r}")
            except Exception as error:  # `check` raises it in the thread of the test
                self.wrong.append(f"{time.strftime('%T')} {step.__name__}: {error!r}")
            if self.stopping.wait(PAUSE_SECONDS):
                return

    def _trace_id(self, batch: int, trace: int) -> str:
        return hashlib.sha256(f"{self.name} {batch} {trace}".encode()).hexdigest()[:32]

    def _send(self, batch: int) -> None:
        """Never again: a batch without an answer may be there or not."""
        now = time.time_ns()
        common = {"startTimeUnixNano": now, "endTimeUnixNano": now + 1000}
        common |= {"attributes": [{"key": "batch", "value": {"intValue": batch}}]}
        root = {"name": "root", "spanId": "1" * 16}
        child = {"name": "child", "spanId": "2" * 16, "parentSpanId": root["spanId"]}
        ids = [{"traceId": self._trace_id(batch, trace)} for trace in range(TRACES)]
        spans = [common | span | trace for trace in ids for span in (root, child)]
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": self.name}}]}
        body = {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}
        answer = self.request("distributor", "/v1/traces", json.dumps(body), self.headers)
        assert not answer.get("partialSuccess"), answer
        self.acknowledged.append(batch)

    def _ask(self, _: int) -> None:
        """Counts all batches, searches for the newest, and looks up a trace of any."""
        batches, ours = list(self.acknowledged), f'resource.service.name = "{self.name}"'
        if not batches:
            return
        series = self._get("/api/metrics/query", q=f"{{ {ours} }} | count_over_time() by (span.batch)").get(
            "series", []
        )
        counts = Counter({int(one["labels"][0]["value"]["intValue"]): one.get("value", 0) for one in series})
        lost = {batch: counts[batch] for batch in batches if counts[batch] < SPANS}
        doubled = {batch: count for batch, count in counts.items() if count > SPANS}
        assert not lost and not doubled, f"batches of {SPANS} spans have {lost | doubled}"

        found = self._get("/api/search", q=f"{{ {ours} && span.batch = {batches[-1]} }}")["traces"]
        expected = [self._trace_id(batches[-1], trace) for trace in range(TRACES)]
        assert sorted(trace["traceID"].zfill(32) for trace in found) == sorted(expected), found

        trace = self._get(f"/api/v2/traces/{self._trace_id(secrets.choice(batches), 0)}")["trace"]
        scopes = [scope for resource in trace["resourceSpans"] for scope in resource["scopeSpans"]]
        assert sorted(span["name"] for scope in scopes for span in scope["spans"]) == ["child", "root"], trace
        self.confirmed = len(batches)

    def request(self, component: str, path: str, body: str | None, headers: dict[str, str]) -> Any:
        """The answer to a request over a new connection."""
        connection = http.client.HTTPConnection(component)
        with contextlib.closing(connection):
            connection.sock = self._connect(component)
            headers = headers | {"Content-Type": "application/json"}
            connection.request("POST" if body else "GET", path, body, headers)
            answer = connection.getresponse()
            if answer.status == 503 and self.with_downtime:
                raise ConnectionError(answer.read())
            if answer.status != 200:
                raise Refused(f"{answer.status} {answer.read().decode(errors='replace')} for {path}")
            return json.load(answer)

    def _connect(self, component: str) -> socket.socket:
        service = self.services[component]
        stream = socket.create_connection((service["spec"]["clusterIP"], PORTS[self.ways[component]]), SILENCE_SECONDS)
        stream.settimeout(PATIENCE)
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE_SECONDS * 1000)
        host = f"{service['metadata']['name']}.{self.namespace}.svc.cluster.local"
        return self.tls.wrap_socket(stream, server_hostname=host) if self.tls else stream
