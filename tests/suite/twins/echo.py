#!/usr/bin/env python3
"""Answers as the query says: `status`, `body`, `coding`, `wait` in seconds, a line to `log`, and any other name as a header."""

import gzip
import time
import zlib
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit


class Echo(BaseHTTPRequestHandler):
    def do_GET(self):
        pairs = parse_qsl(urlsplit(self.path).query)
        query = dict(pairs)
        body = query.get("body", "").encode()
        if "log" in query:
            print(query["log"], flush=True)
        time.sleep(float(query.get("wait", 0)))
        self.send_response(int(query.get("status", 200)))
        if "coding" in query:
            body = gzip.compress(body) if query["coding"] == "gzip" else zlib.compress(body)
            self.send_header("Content-Encoding", query["coding"])
        for name, value in pairs:
            if name[0].isupper():
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("", 8080), Echo).serve_forever()
