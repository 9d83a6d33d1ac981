# A sample application that stores notes in an ordinary SQLite file, and knows nothing about lsnode.
# It listens on port 3000. With a file name as its argument, it runs that SQL script instead.
import html, http.server, sqlite3, sys, urllib.parse

def database():
    return sqlite3.connect("/srv/app/app.db", timeout=5)

class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            notes = database().execute("SELECT text FROM notes ORDER BY id DESC LIMIT 5").fetchall()
        except sqlite3.OperationalError:  # no table yet
            notes = []
        page = "<form method=post><input name=text> <button>Add</button></form>\n"
        page += "".join(f"<p>{html.escape(text)}</p>\n" for text, in notes)
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(page.encode())))
        self.end_headers()
        self.wfile.write(page.encode())

    def do_POST(self):
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        with database() as db:
            db.execute("CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT)")
            db.execute("INSERT INTO notes (text) VALUES (?)", form["text"])
        self.do_GET()

    def do_DELETE(self):
        with database() as db:
            db.execute("DELETE FROM notes")
        self.do_GET()

if len(sys.argv) > 1:  # run a migration
    database().executescript(open(sys.argv[1]).read())
else:
    http.server.ThreadingHTTPServer(("127.0.0.1", 3000), Page).serve_forever()
