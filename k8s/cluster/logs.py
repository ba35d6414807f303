"""Serves the logs of containers to the API server, for `kubectl logs` and `helm test --logs`, but does not follow."""

import ssl
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cluster.api import CERTIFICATE, KEY, Objects
from cluster.network import GATEWAY
from cluster.pod import folder_of

PORT = 10250


def serve(objects: Objects, folder: Path) -> None:
    """Answers `/containerLogs/NAMESPACE/POD/CONTAINER` for ever."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urllib.parse.urlsplit(self.path)
            namespace, name, container = url.path.split("/")[-3:]
            pod = objects.pods.get(namespace, name)
            if pod is None or not (log := folder_of(folder, pod) / f"{container}.log").exists():
                return self.send_error(404)
            lines = log.read_bytes().splitlines(keepends=True)
            count = int(dict(urllib.parse.parse_qsl(url.query)).get("tailLines", len(lines)))
            text = b"".join(lines[max(len(lines) - count, 0) :])
            self.send_response(200)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / CERTIFICATE, folder / KEY)
    with ThreadingHTTPServer((GATEWAY, PORT), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.serve_forever()
