"""Holds a pool of open SQLite connections and runs statements from stdin on them.

Usage: connections.py DATABASE EXTENSION COUNT

Each input line is "NUMBER STATEMENT", where NUMBER selects a connection. The reply is one
line of JSON: {"rows": …}, or {"code": …, "error": …} with SQLite's result code.
Two commands can take the place of the statement:

    fork STATEMENT  runs the statement in a child process, first on a new connection and
                    then on the inherited one, and prints a list of both results.
    fill TABLE      inserts rows until an insert fails. It prints one line for each
                    committed row, and then the error.
"""
import json
import os
import sqlite3
import sys

database, extension, count = sys.argv[1], sys.argv[2], int(sys.argv[3])


def connect():
    c = sqlite3.connect(database, isolation_level=None, timeout=10)
    c.enable_load_extension(True)
    c.load_extension(extension)
    return c


def say(answer):
    print(json.dumps(answer), flush=True)


def run(c, sql):
    try:
        return {"rows": c.execute(sql).fetchall()}
    except sqlite3.Error as e:
        return {"code": e.sqlite_errorcode, "error": str(e)}


def fork(c, sql):
    pid = os.fork()
    if pid == 0:
        say([run(connect(), sql), run(c, sql)])
        os._exit(0)
    os.waitpid(pid, 0)


def fill(c, table):
    row = 1
    while True:
        answer = run(c, f"INSERT INTO {table} VALUES({row})")
        if "code" in answer:
            return answer
        say({"rows": [[row]]})
        row += 1


pool = [connect() for _ in range(count)]
for line in sys.stdin:
    number, _, sql = line.strip().partition(" ")
    c = pool[int(number)]
    word, _, rest = sql.partition(" ")
    if word == "fork":
        fork(c, rest)
    else:
        say(fill(c, rest) if word == "fill" else run(c, sql))
