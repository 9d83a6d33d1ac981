"""An application that runs the given statements while its database is fenced. It prints "ready", waits for a line, and
then prints whether all its connections, and a new one, can write."""
import os, socket, sqlite3, sys, threading

path, extension, statements = sys.argv[1:]
pool = []
listener = socket.create_server(('127.0.0.1', 0))


def connect(load=False, query='', name=path):
    db = sqlite3.connect('file:' + name + query, uri=True, isolation_level=None, check_same_thread=False)
    if load:
        db.enable_load_extension(True)
        db.load_extension(extension)
    pool.append(db)
    return db


def read(db):
    db.execute('select count(*) from t').fetchall()
    return db


def close(db):
    pool.remove(db)
    db.close()


def in_thread(do):
    thread = threading.Thread(target=do)
    thread.start()
    thread.join()


def fork(new_session=False):
    """Continues in a worker that inherits the connections. The parent closes its own, and with them all of SQLite's locks."""
    closed, signal = os.pipe()
    if os.fork():
        [db.close() for db in pool]
        os.close(signal)
        os.wait()
        os._exit(0)
    os.close(signal)
    os.read(closed, 1)
    if new_session:
        os.setsid()


exec(statements)
print('ready', flush=True)
if not sys.stdin.readline():
    os._exit(0)
try:
    for db in pool + [connect()]:
        db.execute('insert into t values (1)')
    print('writes', flush=True)
except sqlite3.Error as e:
    print(e, flush=True)
os._exit(0)
