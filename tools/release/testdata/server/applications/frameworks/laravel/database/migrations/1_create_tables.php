<?php
return new class extends Illuminate\Database\Migrations\Migration {
    public function up()
    {
        app('db')->unprepared('
            CREATE TABLE notes (name, text);
            CREATE TABLE results (name);
            CREATE TABLE sessions (id TEXT PRIMARY KEY, user_id, ip_address, user_agent, payload, last_activity INTEGER);
            CREATE TABLE cache (key TEXT PRIMARY KEY, value, expiration INTEGER);
            CREATE TABLE cache_locks (key TEXT PRIMARY KEY, owner, expiration INTEGER);
            CREATE TABLE jobs (id INTEGER PRIMARY KEY AUTOINCREMENT, queue, payload, attempts INTEGER,
                reserved_at INTEGER, available_at INTEGER, created_at INTEGER)');
    }
};
