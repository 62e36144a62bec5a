#!/usr/bin/env python3
"""A login with its sessions in Redis, and orders whose ids the server makes."""
import http.cookies
import http.server
import json
import secrets
import socket


def redis(*words):
    with socket.create_connection(("redis", 6379), 2) as connection:
        connection.sendall(" ".join(words).encode() + b"\r\n")
        return connection.recv(4096).decode().split("\r\n")


class Portal(http.server.BaseHTTPRequestHandler):
    def answer(self, status, text="", headers=()):
        self.send_response(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def session(self):
        cookie = http.cookies.SimpleCookie(self.headers["Cookie"]).get("sid")
        return cookie and redis("EXISTS", "session:" + cookie.value)[0] == ":1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        name = secrets.token_hex(8)
        if self.path == "/login":
            redis("SET", "session:" + name, "1")
            self.answer(200, headers=[("Set-Cookie", f"sid={name}; Path=/; HttpOnly; Secure")])
        elif self.path == "/logout":
            self.answer(200, headers=[("Set-Cookie", "sid=; Path=/; Max-Age=0")])
        elif self.path == "/echo":
            self.answer(200, f"{self.headers['X-Order']} {body}")
        else:
            redis("SET", "order:" + name, body)
            self.answer(201, json.dumps({"id": name, "size": len(body)}), [("Location", "/orders/" + name)])

    def do_GET(self):
        if self.path == "/me":
            self.answer(200 if self.session() else 401)
        else:
            self.answer(200, redis("GET", "order:" + self.path.split("/")[-1])[1])


http.server.ThreadingHTTPServer(("", 8080), Portal).serve_forever()
