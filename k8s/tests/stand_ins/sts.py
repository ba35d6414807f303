"""Stands in for Amazon's STS: exchanges the token of a service account for temporary keys of MinIO.

It reads the claims of the token and does not check its signature. It runs in a pod, with TLS at port 8443.
Usage: sts.py MINIO_URL KEY:SECRET
"""

import base64
import json
import ssl
import subprocess
import sys
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        asked = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query or body))
        claims = json.loads(base64.urlsafe_b64decode(asked["WebIdentityToken"].split(".")[1] + "=="))
        # The role trusts the account of the release.
        if claims["aud"] != ["sts.amazonaws.com"] or claims["sub"].endswith(":default"):
            return self.send_error(403)
        signed = ("--aws-sigv4", "aws:amz:us-east-1:sts", "--user", sys.argv[2])
        command = ["curl", "-fsS", *signed, "--data", "Action=AssumeRole&Version=2011-06-15", f"{sys.argv[1]}/"]
        answer = subprocess.check_output(command).replace(b"AssumeRoleRes", b"AssumeRoleWithWebIdentityRes")
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("/files/tls.crt", "/files/tls.key")
server = ThreadingHTTPServer(("", 8443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
