#!/usr/bin/env python3
"""Keeps notes in memory only. /count says how often it was asked."""
import http.server
import itertools

notes, count = {}, itertools.count(1)


class Notes(http.server.BaseHTTPRequestHandler):
    def answer(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_PUT(self):
        note = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if not self.headers["Authorization"]:
            return self.answer(401, "log in")
        notes[self.path] = note
        self.answer(201, "stored for " + self.headers["Authorization"].split()[1])

    def do_GET(self):
        note = str(next(count)) if self.path == "/count" else notes.get(self.path)
        self.answer(200 if note else 404, note or "no note " + self.path)


http.server.HTTPServer(("", 8080), Notes).serve_forever()
