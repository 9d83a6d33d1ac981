<?php
// The application of servers_test.go, for php-fpm.
$path = $_SERVER['PATH_INFO'];
if ($path === '/events') {
    header('Content-Type: text/event-stream');
    header('X-Accel-Buffering: no');
    echo "data: first\n\n";
    flush();
    for ($i = 0; $i < 3000 && !file_exists($_GET['id']); $i++) {
        usleep(10000);
    }
    exit(file_exists($_GET['id']) ? "data: received\n\n" : '');
}
$text = str_repeat($_GET['text'], (int) $_GET['repeat']);
if ($path === '/reject') {
    http_response_code(401);
}
if ($path === '/write') {
    $text .= hash_file('sha256', 'php://input');
    file_put_contents('journal', $_GET['id'] . "\n", FILE_APPEND);
}
usleep(1000 * (int) $_GET['ms']);
echo $text;
