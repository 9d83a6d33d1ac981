<?php
// A Laravel cache that reads the local replica and writes through the primary.
// It needs lsnode.so in the connection, and this table (see ../sql.md):
//
//     CREATE TABLE cache(key TEXT PRIMARY KEY, value TEXT, until REAL)
//
// Add a store with the driver 'lsnode' to config/cache.php, set SESSION_DRIVER=lsnode, and call in a provider's boot():
//
//     Cache::extend('lsnode', fn () => Cache::repository(new PrimaryStore('/srv/app/app.db')));
//     Session::extend('lsnode', fn () => new CacheBasedSessionHandler(Cache::store('lsnode'), config('session.lifetime')));

use Illuminate\Cache\RetrievesMultipleKeys;
use Illuminate\Contracts\Cache\Store;

class PrimaryStore implements Store
{
    use RetrievesMultipleKeys;

    private SQLite3 $db;

    public function __construct(string $path)
    {
        $this->db = new SQLite3($path);
        $this->db->enableExceptions(true);
        $this->db->busyTimeout(5000);
        $this->db->loadExtension('lsnode.so');
    }

    private function run(string $sql, ...$values)
    {
        $quote = fn ($v) => $v === null ? 'NULL' : (is_string($v) ? "'" . SQLite3::escapeString($v) . "'" : $v);
        return $this->db->querySingle($sql . '(' . implode(', ', array_map($quote, $values)) . ')');
    }

    private function write(string $sql, ...$values)
    {
        return $this->run('SELECT lsnode_exec', $sql, ...$values);
    }

    public function get($key)
    {
        $value = $this->run('SELECT value FROM cache WHERE coalesce(until > unixepoch(), 1) AND key IN ', $key);
        return $value === null ? null : unserialize(base64_decode($value));
    }

    public function put($key, $value, $seconds)
    {
        $until = $seconds > 0 ? time() + $seconds : null;
        return $this->write('INSERT INTO cache VALUES(?, ?, ?) ON CONFLICT DO UPDATE SET value = excluded.value, until = excluded.until',
            $key, base64_encode(serialize($value)), $until) === 1;
    }

    public function increment($key, $value = 1)
    {
        $sum = $this->get($key) + $value; // two at once count as one
        return $this->put($key, $sum, 0) ? $sum : false;
    }

    public function decrement($key, $value = 1) { return $this->increment($key, -$value); }
    public function forever($key, $value) { return $this->put($key, $value, 0); }
    public function forget($key) { return $this->write('DELETE FROM cache WHERE key = ?', $key) === 1; }
    public function flush() { return $this->write('DELETE FROM cache') >= 0; }
    public function getPrefix() { return ''; }
}
