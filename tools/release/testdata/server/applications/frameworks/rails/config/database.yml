# The databases of a generated Rails 8 application.
production:
  primary: { adapter: sqlite3, timeout: 5000, database: storage/production.sqlite3 }
  cache: { adapter: sqlite3, timeout: 5000, database: storage/production_cache.sqlite3, migrations_paths: db/cache_migrate }
  queue: { adapter: sqlite3, timeout: 5000, database: storage/production_queue.sqlite3, migrations_paths: db/queue_migrate }
  cable: { adapter: sqlite3, timeout: 5000, database: storage/production_cable.sqlite3, migrations_paths: db/cable_migrate }
