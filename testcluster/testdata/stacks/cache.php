<?php
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Session/autoload.php';
// EXAMPLE laravel_cache.php
use Illuminate\Cache\Repository;
use Illuminate\Session\CacheBasedSessionHandler;

$cache = new Repository(new PrimaryStore('/srv/app/app.db'));
$sessions = new CacheBasedSessionHandler($cache, 1);
echo "ready\n";
while ($line = fgets(STDIN)) {
    [$word, $key, $value] = explode(' ', trim($line)) + [2 => ''];
    echo match ($word) {
        'put' => $cache->put($key, $value, 60) ? 'ok' : 'not written',
        'get' => $cache->get($key),
        'drop' => $cache->forget($key) && $cache->get($key) === null ? 'ok' : 'still there',
        default => $sessions->write("s-$key", $key) ? $sessions->read("s-$key") : 'not written',
    }, "\n";
}
