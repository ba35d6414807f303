"""The probes of one run of a container."""

import http.client
import socket
import ssl
import time

from cluster.api import Object
from cluster.runtime import Process

# Like a kubelet, it accepts any certificate and shows none.
ANY_CERTIFICATE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
ANY_CERTIFICATE.check_hostname, ANY_CERTIFICATE.verify_mode = False, ssl.CERT_NONE
# Seconds between probes until their first success, which saves tests the wait for a whole period.
FIRST_PAUSE = 0.5


class Probe:
    """One probe. `passed`: it has succeeded once. `failed`: it has failed for as long as it may."""

    def __init__(self, container: Object, kind: str, address: str, process: Process) -> None:
        self.spec: Object | None = container.get(kind)
        self.ports = {port.get("name"): port["containerPort"] for port in container.get("ports", [])}
        self.address, self.process = address, process
        self.passed, self.failed = self.spec is None, False
        self.due = time.monotonic() + (self.spec or {}).get("initialDelaySeconds", 0)
        self.failing_since: float | None = None

    def step(self) -> None:
        """Probes if it is time."""
        began = time.monotonic()
        if self.spec is None or began < self.due:
            return
        period = self.spec["periodSeconds"]
        if self._succeeds(self.spec):
            self.passed, self.failed, self.failing_since = True, False, None
        else:
            self.failing_since = self.failing_since or began
            self.failed = began - self.failing_since >= (self.spec["failureThreshold"] - 1) * period
        self.due = began + (period if self.passed else FIRST_PAUSE)

    def _succeeds(self, spec: Object) -> bool:
        timeout = spec["timeoutSeconds"]
        if "exec" in spec:
            return self.process.execute(spec["exec"]["command"], timeout)
        target = spec.get("httpGet") or spec.get("tcpSocket") or spec["grpc"]
        port = self.ports.get(target["port"], target["port"])
        try:
            if "httpGet" in spec:
                return self._status(target, port, timeout) < 400
            socket.create_connection((self.address, port), timeout).close()
            return True
        except (OSError, http.client.HTTPException):
            return False

    def _status(self, request: Object, port: int, timeout: int) -> int:
        if request["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(self.address, port, timeout=timeout, context=ANY_CERTIFICATE)
        else:
            connection = http.client.HTTPConnection(self.address, port, timeout=timeout)
        try:
            headers = {header["name"]: header["value"] for header in request.get("httpHeaders", [])}
            connection.request("GET", request["path"], headers=headers)
            return connection.getresponse().status
        finally:
            connection.close()
