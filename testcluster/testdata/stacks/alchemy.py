import functools

import sqlalchemy
from sqlalchemy.pool import QueuePool

from talk import talk

# SQLAlchemy 1.4 does not pool connections to a file by default. Pool them, as 2.0 does.
sqlalchemy.create_engine = functools.partial(sqlalchemy.create_engine, poolclass=QueuePool, pool_size=1, max_overflow=0)
# SNIPPET python 0
# SNIPPET python 1


def run(sql):
    with engine.begin() as c:
        c.execute(sqlalchemy.text(sql))


def transaction(sql):
    with engine.begin() as c:
        c.execute(sqlalchemy.text("SELECT count(*) FROM item")).fetchall()
        c.execute(sqlalchemy.text(sql))


talk(run, transaction, lambda e: e.orig.sqlite_errorcode)
