#!/usr/bin/env python3
import http.server, socket, sys

def redis(line):
    with socket.create_connection(("redis", 6379), timeout=0.5) as link:
        link.sendall(line.encode() + b"\r\n")
        return link.recv(999).decode().strip()

class Kiosk(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            redis(f"SET page:{self.path} seen EX 120")
            count = int(redis("INCR visits")[1:])
            redis("EXPIRE visits 3600 NX")
        except OSError:
            print("warning: not counted", file=sys.stderr, flush=True)
            count = 0
        self.send_response(429 if count > 20 else 200)
        if count > 20:
            self.send_header("Retry-After", "3600")
        self.end_headers()

http.server.ThreadingHTTPServer(("", 8080), Kiosk).serve_forever()
