"""A web application that knows nothing of lsnode, and keeps one connection for its whole life.

POST /N inserts the row N, and GET / lists all rows. GET /form returns a page that inserts row 1.
"""
import socket
import sqlite3

db = sqlite3.connect("/srv/app/app.db", timeout=5, isolation_level=None)
server = socket.create_server(("", 3000))
while True:
    client, _ = server.accept()
    with client:
        method, path, *_ = client.recv(4096).decode().split() + ["", ""]
        try:
            if method == "POST":
                db.execute("INSERT OR REPLACE INTO notes VALUES (?)", (int(path[1:]),))
            status, body = "200 OK", " ".join(str(n) for n, in db.execute("SELECT n FROM notes"))
            if path == "/form":
                with open("/opt/test/form.html") as page:
                    body = page.read()
        except sqlite3.Error as error:
            status, body = "500 Failed", str(error)
        client.sendall(f"HTTP/1.0 {status}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
