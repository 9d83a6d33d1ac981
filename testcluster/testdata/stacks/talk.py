"""Runs each line of stdin as SQL and prints the outcome."""
import sys


def talk(run, transaction, code):
    """Reads statements from stdin until EOF.

    run executes one statement, and transaction executes one inside the library's own
    transaction. code returns the SQLite result code of an exception.
    """
    print("ready", flush=True)
    for line in sys.stdin:
        word, _, sql = line.strip().partition(" ")
        try:
            transaction(sql) if word == "transaction" else run(line)
            answer = "ok"
        except Exception as e:
            answer = {8: "readonly", 28: "unconfirmed"}.get(code(e), repr(e))
        print(answer, flush=True)
