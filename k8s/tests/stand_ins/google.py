"""Stands in for Google: the part of Cloud Storage's XML API that Vivace uses, and the server that gives pods tokens.

It keeps one bucket in memory, and refuses requests without the token. It runs in a pod, at port 8080.
"""

import email.utils
import itertools
import json
import re
import secrets
import threading
import time
import urllib.parse
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from xml.sax.saxutils import escape

TOKEN = secrets.token_hex(16)
Answer = tuple[int, bytes, dict[str, str]]
generations = itertools.count(1)


@dataclass
class File:
    data: bytes
    generation: int = field(default_factory=lambda: next(generations))
    written: float = field(default_factory=time.time)

    def headers(self) -> dict[str, str]:
        modified = email.utils.formatdate(self.written, usegmt=True)
        return {"ETag": f'"{self.generation}"', "x-goog-generation": str(self.generation), "Last-Modified": modified}


files: dict[str, File] = {}
uploads: dict[str, dict[int, bytes]] = {}
lock = threading.Lock()


def listing(query: dict[str, str]) -> Answer:
    prefix, contents, folders = query.get("prefix", ""), [], set()
    for name, file in sorted(files.items()):
        if not name.startswith(prefix) or name <= query.get("start-after", ""):
            continue
        folder, slash, _ = name.removeprefix(prefix).partition("/")
        if slash and "delimiter" in query:
            folders.add(f"<CommonPrefixes><Prefix>{escape(prefix + folder)}/</Prefix></CommonPrefixes>")
            continue
        modified = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(file.written))
        about = f'<Size>{len(file.data)}</Size><LastModified>{modified}</LastModified><ETag>"{file.generation}"</ETag>'
        contents.append(f"<Contents><Key>{escape(name)}</Key>{about}</Contents>")
    return 200, f"<ListBucketResult>{''.join(contents + sorted(folders))}</ListBucketResult>".encode(), {}


def read(file: File, wanted: str | None) -> Answer:
    if wanted is None:
        return 200, file.data, file.headers()
    first, last = wanted.removeprefix("bytes=").split("-")
    size = len(file.data)
    start, end = (int(first), min(int(last or size) + 1, size)) if first else (max(size - int(last), 0), size)
    return 206, file.data[start:end], file.headers() | {"Content-Range": f"bytes {start}-{end - 1}/{size}"}


def write(name: str, data: bytes, generation: str | None) -> Answer:
    """Generation 0 is that of a file that does not exist."""
    if generation is not None and int(generation) != (files[name].generation if name in files else 0):
        return 412, b"<Error><Code>PreconditionFailed</Code></Error>", {}
    files[name] = File(data)
    return 200, b"", files[name].headers()


def upload_in_parts(method: str, name: str, query: dict[str, str], body: bytes) -> Answer:
    if "uploads" in query:
        uploads[upload := secrets.token_hex(8)] = {}
        return 200, f"<Result><UploadId>{upload}</UploadId></Result>".encode(), {}
    if method == "PUT":
        uploads[query["uploadId"]][int(query["partNumber"])] = body
        return 200, b"", {"ETag": f'"{query["partNumber"]}"'}
    parts = uploads.pop(query["uploadId"])
    if method == "DELETE":
        return 204, b"", {}
    *_, headers = write(name, b"".join(part for _, part in sorted(parts.items())), None)
    return 200, f"<Result><ETag>{headers['ETag']}</ETag></Result>".encode(), headers


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with lock:
            status, data, headers = self.answer(body)
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(data))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else data)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond

    def answer(self, body: bytes) -> Answer:
        url = urllib.parse.urlsplit(self.path)
        if url.path.endswith("/service-accounts/default/token") and self.headers["Metadata-Flavor"] == "Google":
            return 200, json.dumps({"access_token": TOKEN, "expires_in": 3600}).encode(), {}
        if self.headers["Authorization"] != f"Bearer {TOKEN}":
            return 401, b"<Error><Code>AuthenticationRequired</Code></Error>", {}
        name = re.sub("^/[^/]*/?", "", urllib.parse.unquote(url.path))
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        if not name:
            return listing(query)
        if "uploads" in query or "uploadId" in query:
            return upload_in_parts(self.command, name, query, body)
        if self.command == "PUT":
            return write(name, body, self.headers["x-goog-if-generation-match"])
        if name not in files:
            return 404, b"<Error><Code>NoSuchKey</Code></Error>", {}
        if self.command == "DELETE":
            del files[name]
            return 204, b"", {}
        return read(files[name], self.headers["Range"])


ThreadingHTTPServer(("", 8080), Handler).serve_forever()
