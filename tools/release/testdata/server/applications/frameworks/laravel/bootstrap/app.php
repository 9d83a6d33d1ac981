<?php
// Debian has the framework without its skeleton, so this file holds the whole application.
require 'Illuminate/autoload.php';

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Support\Facades\{Cache, DB, Queue, Route, Schema};

class FinishJob
{
    public function __construct(public string $name) {}

    public function handle() { DB::table('results')->insert(['name' => $this->name]); }
}

class HttpKernel extends Foundation\Http\Kernel
{
    protected $middlewareGroups = ['web' => [
        Illuminate\Cookie\Middleware\EncryptCookies::class,
        Illuminate\Cookie\Middleware\AddQueuedCookiesToResponse::class,
        Illuminate\Session\Middleware\StartSession::class,
    ]];

    public function bootstrap()
    {
        parent::bootstrap();
        Route::get('/up', fn () => 'up'); // As in the skeleton, it starts no session, so it works on a follower.
        Route::middleware('web')->group(fn () => $this->pages());
    }

    private function pages()
    {
        Route::get('/', fn () => base_path().' '.implode(' ', Schema::getColumnListing('notes')));
        Route::post('/login', fn () => session(['user' => 'alice']));
        Route::post('/articles/{name}', function ($name) {
            abort_unless(session('user'), 403);
            DB::table('notes')->insert(['name' => $name, 'text' => request()->getContent()]);
            Queue::push(new FinishJob($name));
        });
        Route::get('/articles/{name}', function ($name) {
            abort_unless(session('user'), 403);
            return DB::table('notes')->where('name', $name)->value('text');
        });
        Route::get('/articles/cached/{key}', fn ($key) => Cache::remember($key, 600, fn () => $key));
        Route::get('/finished', fn () => DB::table('results')->pluck('name'));
    }
}

class ConsoleKernel extends Foundation\Console\Kernel
{
    protected function commands()
    {
        $this->command('task', function () {
            touch('/tmp/task-started');
            (new FinishJob('task'))->handle();
        });
    }

    protected function schedule($schedule) { $schedule->command('task')->everyMinute(); }
}

$app = new Foundation\Application(dirname(__DIR__));
$app->singleton(Contracts\Http\Kernel::class, HttpKernel::class);
$app->singleton(Contracts\Console\Kernel::class, ConsoleKernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);
return $app;
