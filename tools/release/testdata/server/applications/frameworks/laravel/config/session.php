<?php
return [
    'driver' => env('SESSION_DRIVER'), 'table' => 'sessions', 'lifetime' => 120, 'expire_on_close' => false, 'lottery' => [2, 100],
    'cookie' => 'session', 'path' => '/', 'domain' => null, 'secure' => false, 'same_site' => 'lax',
];
