"""A site's tasks, for TestServersJobs. Each appends its progress to /srv/app/progress."""
import grp, os, pwd, signal, sqlite3, sys, time


def note(text):
    with open('/srv/app/progress', 'a') as f:
        print(text, file=f)


def write(statement):
    with sqlite3.connect('/srv/app/app.db', timeout=5) as db:
        db.execute(statement)


if sys.argv[1] == 'createsuperuser':
    print(pwd.getpwuid(os.getuid()).pw_name, 'mail' in [grp.getgrgid(g).gr_name for g in os.getgroups()], os.getcwd(),
          *(os.environ.get(name) for name in ('HOME', 'FROM_SERVICE', 'FROM_FILE', 'FROM_CALLER')))
elif sys.argv[1] == 'clearsessions':
    write("INSERT INTO locks VALUES ('task')")
    note('locked')
    time.sleep(3)
    write("DELETE FROM locks WHERE name = 'task'")
    note('unlocked')
elif sys.argv[1] == 'work':
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    write("INSERT INTO locks VALUES ('job')")
    note('claimed')
    signal.sigwait([signal.SIGTERM])
    if signal.sigtimedwait([signal.SIGTERM], 0.5) is None:  # a second SIGTERM skips the cleanup
        write("DELETE FROM locks WHERE name = 'job'")
        note('requeued')
