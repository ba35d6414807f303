#!/usr/bin/env python3
"""Makes the golden archive of a release: what it leaves in a data folder, and what it answers.

Usage: scripts/golden.py BINARY [RELEASE]

Runs the binary with a few traces until its folder has each format in it: records, ledger entries and snapshots, blocks,
merged and replayed ones too, digests, counts, checkpoints of the metrics-generator, an open incident, mutes, a saved view,
a kept trace, an alert rule that fires and an ignored error. The newest traces are only in the log when it is killed. A backup
of all this goes into the archive, too, as do the messages of the incident and the alert.
The tests in apps/vivace/tests/binary/releases then want the same answers of the current code.

RELEASE names the archive; by default it is the commit.
"""

import atexit
import json
import pathlib
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

ROOT = pathlib.Path(__file__).parent.parent
GOLDEN = ROOT / "apps/vivace/tests/golden"
# More than there are entries between two snapshots of the ledger.
STORED_TRACES = 72
UNSTORED_TRACES = 5
LIMIT_SECONDS = 120
TRACE_AGE_SECONDS = 16 * 60 * 60
# The calls of a small day are counted once it spans twelve hours, or is over. This trace is the one that ends it.
LATE_TRACE = 9
LATE_SECONDS = 14 * 60 * 60
# An outage follows a healthy time, and lasts until now.
HEALTHY_SECONDS = 30 * 60
OUTAGE_SECONDS = 8 * 60
WEBHOOK_PATH = "/incidents"
KEPT_TRACE = 7
ALERT_NAME = "Payments fail"
# The compactor takes the day as settled, and its one block as large enough for a digest.
SETTLED = {
    "VIVACE_COMPACTOR_SETTLE_AFTER": "1s",
    "VIVACE_COMPACTOR_LOOK_EVERY": "200ms",
    "VIVACE_COMPACTOR_BLOCK_BYTES_MAX": "1MiB",
}


class Receiver(BaseHTTPRequestHandler):
    """Takes samples like Prometheus, and forgets them. As a webhook, it keeps the messages."""

    messages: list[bytes] = []

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == WEBHOOK_PATH:
            self.messages.append(body)
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Vivace:
    """The binary with its folder."""

    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        receiver = HTTPServer(("127.0.0.1", 0), Receiver)
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        with socket.socket() as api, socket.socket() as otlp:
            api.bind(("127.0.0.1", 0))
            otlp.bind(("127.0.0.1", 0))
            self.api, self.otlp = ("127.0.0.1:%d" % each.getsockname()[1] for each in (api, otlp))
        self.settings = {
            "VIVACE_DATA_DIR": str(folder),
            "VIVACE_HTTP_LISTEN": self.api,
            "VIVACE_ADMIN_LISTEN": "127.0.0.1:0",
            "VIVACE_GRPC_LISTEN": "127.0.0.1:0",
            "VIVACE_DISTRIBUTOR_HTTP_LISTEN": self.otlp,
            "VIVACE_DISTRIBUTOR_GRPC_LISTEN": "127.0.0.1:0",
            "VIVACE_TOPICS_PARTITIONS": "1",
            "VIVACE_COMPACTOR_GRACE": "0s",
            "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL": "http://127.0.0.1:%d" % receiver.server_port,
            "VIVACE_INCIDENTS_WEBHOOK_URL": f"http://127.0.0.1:{receiver.server_port}{WEBHOOK_PATH}",
            "VIVACE_INCIDENTS_PAGE_URL": "https://traces.example.com",
            "VIVACE_LOG_LEVEL": "warn",
        }

    def start(self, block_age, more_settings=None):
        settings = self.settings | {"VIVACE_INGESTER_BLOCK_AGE_MAX": block_age} | (more_settings or {})
        self.process = subprocess.Popen([self.binary], env=settings)
        atexit.register(self.process.kill)
        self.until(lambda: self.get("/ready"))

    def stop(self, how):
        self.process.send_signal(how)
        self.process.wait(LIMIT_SECONDS)

    def operate(self, *arguments, codes=(0,)):
        done = subprocess.run([self.binary, *arguments], env=self.settings, check=False)
        if done.returncode not in codes:
            done.check_returncode()

    def until(self, done):
        end = time.monotonic() + LIMIT_SECONDS
        while True:
            try:
                if done():
                    return
            except OSError:
                pass
            if time.monotonic() > end:
                sys.exit("it takes too long")
            time.sleep(0.05)

    def get(self, path):
        with urllib.request.urlopen(f"http://{self.api}{path}") as answer:
            return answer.read()

    def post(self, path: str, body: object) -> dict[str, object]:
        return json.loads(post_json(f"http://{self.api}{path}", body))

    def send(self, request):
        post_json(f"http://{self.otlp}/v1/traces", request)

    def files(self, pattern):
        return list(self.folder.glob(pattern))

    def has_tick_after_snapshot(self):
        """Whether a restart has to read both a snapshot of the metrics-generator and a tick."""
        newest = [
            max((int(file.name.split("-")[1].split(".")[0]) for file in self.files(pattern)), default=0)
            for pattern in ("store/metrics-generator/**/tick-*.json", "store/metrics-generator/**/snapshot-*.zst")
        ]
        return newest[0] > newest[1] > 0

    def has_counted_all_blocks(self, query_path: str) -> bool:
        """Whether the plan of a metrics query reads counts, and no block."""
        plan = json.loads(self.get(query_path.replace("/api/", "/api/plan/", 1)))
        return {read["path"] for read in plan["reads"]} - {"recent"} == {"rollups"}


def post_json(url: str, body: object) -> bytes:
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as answer:
        return answer.read()


def attributes(**values):
    return [{"key": key, "value": value} for key, value in values.items()]


def trace_id(number):
    return f"{number + 1:032x}"


def trace(number, started):
    """A trace of two services, with every kind of value."""

    if number == LATE_TRACE:
        started += LATE_SECONDS * 1_000_000_000

    def span(index, name, kind, parent=None, **more):
        start = started + number * 1_000_000_000 + index * 1_000_000
        span = {"traceId": trace_id(number), "spanId": f"{number * 8 + index:016x}", "name": name, "kind": kind}
        span |= {"startTimeUnixNano": str(start), "endTimeUnixNano": str(start + 50_000_000 // index)}
        return span | ({"parentSpanId": f"{number * 8 + parent:016x}"} if parent else {}) | more

    def service(name, *spans):
        named = attributes(**{"service.name": {"stringValue": name}, "host.cpus": {"intValue": "4"}})
        scope = {"name": "golden", "version": "1", "attributes": attributes(area={"stringValue": "test"})}
        return {"resource": {"attributes": named}, "scopeSpans": [{"scope": scope, "spans": list(spans)}]}

    every = attributes(
        status_code={"intValue": "200"},
        text={"stringValue": f"größer {number % 7}"},
        number={"intValue": str(number)},
        ratio={"doubleValue": number / 4},
        flag={"boolValue": number % 2 == 0},
        data={"bytesValue": "AAEC/w=="},
        list={"arrayValue": {"values": [{"stringValue": "a"}, {"intValue": "1"}]}},
        map={"kvlistValue": {"values": attributes(inner={"doubleValue": 0.5})}},
        large={"stringValue": "0123456789" * 500},
    )
    event = {"timeUnixNano": str(started), "name": "exception", "attributes": attributes(type={"stringValue": "E"})}
    link = {"traceId": trace_id(0), "spanId": f"{1:016x}", "attributes": attributes(why={"stringValue": "retry"})}
    failed = {"status": {"code": 2, "message": "no stock"}, "events": [event], "links": [link], "traceState": "a=b"}
    front = service("front", span(1, "GET /", 2, attributes=every), span(2, "call", 3, 1))
    return {"resourceSpans": [front, service("stock", span(3, "reserve", 2, 2, **failed))]}


def outage(now: int) -> dict[str, object]:
    """Requests of one operation, of which the latest ones all fail."""
    spans = []
    for age in range(1, HEALTHY_SECONDS + OUTAGE_SECONDS, 2):
        start = (now - age) * 1_000_000_000
        span = {"traceId": f"f{age:031x}", "spanId": f"{1:016x}", "name": "pay", "kind": 2}
        span |= {"startTimeUnixNano": str(start), "endTimeUnixNano": str(start + 20_000_000)}
        if age < OUTAGE_SECONDS:
            span["status"] = {"code": 2, "message": "card declined"}
        spans.append(span)

    resource = {"attributes": attributes(**{"service.name": {"stringValue": "checkout"}})}
    return {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}


def record_incident(vivace: Vivace) -> None:
    """Leaves an open incident on record, with a mute that was undone, and the message about it in incident.json."""
    vivace.start("50ms")
    vivace.send(outage(int(time.time())))
    vivace.until(lambda: Receiver.messages)
    # The gauge is set after the delivery is stored.
    vivace.until(lambda: b'urgent="true"} 1' in vivace.get("/metrics"))

    incident = json.loads(Receiver.messages[0])["id"]
    mute = vivace.post("/api/answer", {"action": "mute", "incident": incident, "duration": "4h", "author": "Ada"})
    vivace.post("/api/answer/undo", {"id": mute["id"], "author": "Grace"})
    (vivace.folder / "incident.json").write_bytes(Receiver.messages[0])

    record_alert(vivace)
    vivace.stop(signal.SIGTERM)


def record_alert(vivace: Vivace) -> None:
    """Saves an alert rule that the outage breaches, and leaves the message about its incident in alert.json."""
    rule = {"name": ALERT_NAME, "query": '{ resource.service.name = "checkout" }', "by": ["operation"]}
    vivace.post("/api/save/alerts", {"alerts": [rule | {"measure": "errorRate", "above": "5%", "duration": "5m"}]})

    def messages() -> list[bytes]:
        return [message for message in Receiver.messages if ALERT_NAME.encode() in message]

    vivace.until(messages)
    (vivace.folder / "alert.json").write_bytes(messages()[0])


def ignore_error(vivace: Vivace, started: int) -> None:
    """Ignores the error of the stored traces, and leaves the request that lists it in errors.txt."""
    first = started // 1_000_000_000
    path = f"/api/metrics/errors?start={first - 60}&end={first + 300}"
    [group] = json.loads(vivace.get(path))["groups"]
    vivace.post("/api/answer", {"action": "ignore", "service": "stock", "errorKind": group["kind"], "author": "Ada"})
    (vivace.folder / "errors.txt").write_text(path)


def save_items(vivace: Vivace) -> None:
    """Plans maintenance, saves and pins a view, and keeps a trace."""
    vivace.post("/api/answer", {"action": "mute", "service": "stock", "duration": "90d", "comment": "größer"})
    vivace.post("/api/save", {"name": "Größte Fehler", "url": "search?view=groups&by=name&last=1h", "pinned": True})
    vivace.post("/api/keep", {"id": trace_id(KEPT_TRACE), "comment": "ticket 4711"})


def count_request(started: int) -> str:
    """A query that counts can answer: it has whole hours, and groups by a counted attribute."""
    hour = started // 1_000_000_000 // 3600 * 3600
    query = urllib.parse.quote("{} | count_over_time() by (resource.service.name)")
    return f"/api/metrics/query_range?step=3600&q={query}&start={hour}&end={hour + 2 * 3600}"


def requests(started):
    """What is asked: one path per kind of answer."""
    first = started // 1_000_000_000
    period = f"&start={first - 60}&end={first + 300}"
    traces = [1, KEPT_TRACE, STORED_TRACES - 1, STORED_TRACES, STORED_TRACES + UNSTORED_TRACES - 1]
    query = urllib.parse.quote
    return [
        *(f"/api/v2/traces/{trace_id(number)}" for number in traces),
        "/api/metrics/query_range?step=60&q=" + query("{} | count_over_time() by (name, .text)") + period,
        "/api/metrics/query_range?step=60&q=" + query("{} | count_over_time() by (resource.service.name)") + period,
        "/api/search?limit=20&q=" + query("{ span.number >= 70 || span.number = 3 } >> { status = error }") + period,
        "/api/v2/search/tag/span.text/values?" + period[1:],
        count_request(started),
        "/api/incidents/answers",
        "/api/saved/views",
        "/api/saved/traces",
    ]


def write_data(binary: str, archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        data = pathlib.Path(folder) / "data"
        data.mkdir()
        vivace = Vivace(binary, data)
        started = (int(time.time()) - TRACE_AGE_SECONDS) * 1_000_000_000
        vivace.start("50ms")
        for number in range(STORED_TRACES):
            entries = len(vivace.files("store/ledger/*/0/0*.json"))
            vivace.send(trace(number, started))
            vivace.until(lambda: len(vivace.files("store/ledger/*/0/0*.json")) > entries)
        vivace.until(vivace.has_tick_after_snapshot)
        vivace.stop(signal.SIGTERM)
        vivace.operate("replay", "--partition", "0", "--since", "1h", "--reason", "a golden file")
        vivace.operate("replay", "--partition", "0", "--discard-old")
        # The stopped metrics-generator keeps its snapshots, and still needs the log.
        vivace.operate("redact", "--trace-id", trace_id(2), "--yes", "--grace", "0s", codes=(0, 3))
        vivace.start("1h", more_settings=SETTLED)
        vivace.until(lambda: len(vivace.files("store/digests/*/0/*/*.digest")) > 0)
        vivace.until(lambda: vivace.has_counted_all_blocks(count_request(started)))
        vivace.stop(signal.SIGTERM)
        record_incident(vivace)
        vivace.start("1h")
        save_items(vivace)
        ignore_error(vivace, started)
        for number in range(STORED_TRACES, STORED_TRACES + UNSTORED_TRACES):
            vivace.send(trace(number, started))
        answers = {path: json.loads(vivace.get(path)) for path in requests(started)}
        for answer in answers.values():
            # What the query cost.
            answer.pop("metrics", None)
        for view in answers["/api/saved/views"]["views"]:
            # It depends on the time of the request.
            view.pop("alertHealth", None)
        vivace.stop(signal.SIGKILL)
        backup = pathlib.Path(folder) / "backup"
        vivace.operate("backup", str(backup))
        backup.rename(data / "backup")
        (data / "answers.json").write_text(json.dumps(answers, indent=1, ensure_ascii=False))
        # The name of this folder depends on the receiver's port.
        for checkpoints in vivace.files("store/metrics-generator/*/*"):
            checkpoints.rename(data / "checkpoints")
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(data, ".")


def main() -> None:
    binary = str(pathlib.Path(sys.argv[1]).resolve())
    commit = ["git", "-C", str(ROOT), "rev-parse", "--short", "HEAD"]
    release = sys.argv[2] if len(sys.argv) > 2 else subprocess.check_output(commit, text=True).strip()
    archive = GOLDEN / f"{release}.tar.gz"
    if archive.exists():
        sys.exit(f"{release} has a golden archive already, and that of a release never changes")
    write_data(binary, archive)
    print(f"commit {archive.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
