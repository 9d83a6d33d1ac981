"""A list of notes that knows nothing about replication. Usage: app.py migrate|serve|work"""
import json, pathlib, sqlite3, sys, time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def connect():
    return closing(sqlite3.connect("/srv/app/app.db", isolation_level=None))


def migrate():
    with connect() as db:
        (version,) = db.execute("PRAGMA user_version").fetchone()
        while (path := pathlib.Path(f"migrations/{version + 1}.sql")).exists():
            version += 1
            db.executescript(f"BEGIN; {path.read_text()}; PRAGMA user_version = {version}; COMMIT")


def work():
    while True:
        with connect() as db:
            db.execute("UPDATE notes SET length = length(text) WHERE length IS NULL")
        time.sleep(1)


class Notes(BaseHTTPRequestHandler):
    def do_GET(self):
        with connect() as db:
            db.row_factory = sqlite3.Row
            self.respond([dict(row) for row in db.execute("SELECT * FROM notes ORDER BY id DESC LIMIT 100")])

    def do_POST(self):
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(errors="replace")
        with connect() as db:
            self.respond({"id": db.execute("INSERT INTO notes (text) VALUES (?)", [text]).lastrowid})

    def respond(self, result):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(result).encode() + b"\n")


def serve():
    ThreadingHTTPServer(("127.0.0.1", 3000), Notes).serve_forever()


{"migrate": migrate, "serve": serve, "work": work}[sys.argv[1]]()
