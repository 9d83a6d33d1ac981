# A Django cache that reads the local replica and writes through the primary.
# It needs lsnode.so in the connection, and this table (see ../sql.md):
#
#     CREATE TABLE cache(key TEXT PRIMARY KEY, value TEXT, until REAL)
#
# Save it as app/cache.py, and add to settings.py:
#
#     CACHES = {"default": {"BACKEND": "app.cache.Cache"}}
#     SESSION_ENGINE = "django.contrib.sessions.backends.cache"

import base64, pickle, time
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.db import connection

def run(sql, *values):
    with connection.cursor() as c:
        c.execute(sql, values)
        return (c.fetchone() or [None])[0]

def write(sql, *values):
    return run("SELECT lsnode_exec(%s" + ", %s" * len(values) + ")", sql, *values)

class Cache(BaseCache):
    def __init__(self, _, params):
        super().__init__(params)

    def get(self, key, default=None, version=None):
        value = run("SELECT value FROM cache WHERE key = %s AND coalesce(until > %s, 1)", self.make_key(key, version), time.time())
        return default if value is None else pickle.loads(base64.b64decode(value))

    def set(self, key, value, timeout=DEFAULT_TIMEOUT, version=None, only=""):
        text = base64.b64encode(pickle.dumps(value)).decode()
        return write("INSERT INTO cache VALUES(?, ?, ?) ON CONFLICT DO UPDATE SET value = excluded.value, until = excluded.until" + only,
                     self.make_key(key, version), text, self.get_backend_timeout(timeout)) == 1

    def add(self, key, value, timeout=DEFAULT_TIMEOUT, version=None):
        return self.set(key, value, timeout, version, " WHERE cache.until < unixepoch()")

    def touch(self, key, timeout=DEFAULT_TIMEOUT, version=None):
        return write("UPDATE cache SET until = ? WHERE key = ?", self.get_backend_timeout(timeout), self.make_key(key, version)) == 1

    def delete(self, key, version=None):
        return write("DELETE FROM cache WHERE key = ?", self.make_key(key, version)) == 1

    def clear(self):
        write("DELETE FROM cache")
