"""The application of servers_test.go, for uWSGI and gunicorn."""
import hashlib
import os
import time
from urllib.parse import parse_qsl


def events(name):
    yield b"data: first\n\n"
    for _ in range(3000):
        if os.path.exists(name):
            yield b"data: received\n\n"
            return
        time.sleep(0.01)


def application(env, start_response):
    path, query = env["PATH_INFO"], dict(parse_qsl(env["QUERY_STRING"]))
    status, text = "200 OK", query["text"] * int(query["repeat"])
    if path == "/events":
        start_response(status, [("Content-Type", "text/event-stream")])
        return events(query["id"])
    if path == "/reject":
        status = "401 Unauthorized"
    if path == "/write":
        text += hashlib.sha256(env["wsgi.input"].read(int(env.get("CONTENT_LENGTH") or 0))).hexdigest()
        with open("journal", "a") as journal:
            journal.write(query["id"] + "\n")
    time.sleep(int(query["ms"]) / 1000)
    start_response(status, [("Content-Length", str(len(text)))])
    return [text.encode()]
