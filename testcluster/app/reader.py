# Usage: reader.py DATABASE TIMEOUT QUERY
#
# For each line on stdin, runs QUERY and prints the first value of its result. The line "open" reopens the
# connection instead, and prints nothing.
import sqlite3, sys, signal

signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the parent stops this process by closing stdin
path, timeout, query = sys.argv[1], float(sys.argv[2]), sys.argv[3]
conn = sqlite3.connect(path, timeout=timeout)
for line in sys.stdin:
    if line.strip() == "open":
        conn.close()
        conn = sqlite3.connect(path, timeout=timeout)
        continue
    print(conn.execute(query).fetchone()[0], flush=True)
conn.close()
