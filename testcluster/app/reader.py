# Runs the query and prints one line for each input line. The line "open" reopens the connection instead.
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
