"""A site for the tests of overlapping deploys. Each response names its release.

    POST /    runs $INSERT
    PUT /     starts a script under "lsnode once" in the background
    PATCH /   responds once the name "request" is no longer blocked
    GET /ws   upgrades the connection, and answers each line with the release's name
"""
import http.server, os, sqlite3, subprocess, sys

RELEASE = os.environ["RELEASE"].encode()


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self):
        status = int(os.environ.get("STATUS", 200))
        if self.path == "/ws":
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            for _ in self.rfile:
                self.wfile.write(RELEASE + b"\n")
            return
        if self.command == "PUT":
            script = "echo script begins >>$NOTES; sh gate script; echo script ends >>$NOTES"
            subprocess.Popen([os.environ["LSNODE"], "once", "--data-dir", os.environ["DATA"], "--id", "script", "--", "sh", "-c", script])
        if self.command == "PATCH":
            subprocess.run(["sh", "-c", "echo request begins >>$NOTES; sh gate request"])
        if self.command == "POST":
            try:
                db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=5)
                db.execute(os.environ.get("INSERT", "INSERT INTO visit(n) VALUES(1)"))
                db.close()
            except sqlite3.Error:
                status = 500
        self.send_response(status)
        self.send_header("Content-Length", len(RELEASE))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(RELEASE)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = respond

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    allow_reuse_port = "REUSE_PORT" in os.environ


Server(("127.0.0.1", int(os.environ.get("FIXED_PORT") or os.environ["PORT"])), Handler).serve_forever()
