import sys

import django
from django.conf import settings

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/srv/app/app.db"}},
                   CACHES={"default": {"BACKEND": "__main__.Cache"}}, SESSION_ENGINE="django.contrib.sessions.backends.cache", USE_TZ=True)
django.setup()
# SNIPPET extension.md python 0
# SNIPPET extension.md python 2
# EXAMPLE django_cache.py
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

print("ready", flush=True)
for line in sys.stdin:
    word, key, *value = line.split()
    if word == "put":
        answer = "ok"
        cache.set(key, value[0], 60)
        if cache.add(key, "another") or not cache.touch(key, 60) or cache.get("none", 7) != 7:
            answer = "add, touch or get"
    elif word == "get":
        answer = cache.get(key)
    elif word == "drop":
        answer = "ok" if cache.delete(key) and cache.get(key) is None else "still there"
    else:  # any other word saves a Django session and reads it back
        session = SessionStore()
        session["user"] = key
        session.save()
        answer = SessionStore(session.session_key)["user"]
    print(answer, flush=True)
