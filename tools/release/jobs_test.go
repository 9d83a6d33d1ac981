package main

import (
	"strings"
	"testing"
)

// The manual's command, cron job, timers and worker unit run only on the primary. A task of three seconds that holds a lock in the
// database finishes despite a switchover or a stop, and the worker requeues its job.
func TestServersJobs(t *testing.T) {
	files := prepareLabs(t, "cron")
	t.Parallel()
	l := newLab(t, files)
	blocks := filledBlocks(t, "docs/recipes.md", "One-off commands and cron jobs", 4, "sudo ", "", "0 3 * * *", "* * * * *",
		"COMMAND", "python3 manage.py clearsessions")
	command, cronLine, timer, check := blocks[0], blocks[1], blocks[2], blocks[3]
	workerUnit := strings.Replace(manual(t, "docs/applications.md", "(?s)```ini\n(\\[Unit]\nAfter=lsnode.service.*?)```"),
		"bin/jobs", "python3 manage.py work", 1)

	const asApp = "User=app\nWorkingDirectory=/opt/test\n"
	const setup = "lsnode setup --user app --db app=/srv/app/app.db --exec 'exec sleep infinity' --exec-dir /opt/test " +
		"--exec-env-file /srv/app/.env --env credentials --exec-stop-timeout 20s --timing wan --await"
	first, second := l.newHost(1, files.installed), l.newHost(2, files.installed)
	hosts := []*host{first, second}
	for _, h := range hosts {
		h.do("useradd app; install -d -o app -g app /srv/app; echo FROM_FILE=file >/srv/app/.env; mkdir -p " + dropIns)
		h.write("credentials", "FROM_SERVICE=service\nFROM_FILE=overruled")
		h.write(dropIns+"/override.conf", "[Service]\nSupplementaryGroups=mail")
		h.write("/etc/systemd/system/jobs.service", workerUnit+asApp)
		h.write("/etc/systemd/system/task.service", "[Service]\nType=oneshot\nExecStart=false\n"+asApp)
		h.write("/etc/systemd/system/other.service", "[Service]\nType=oneshot\nUser=nobody\nExecStart=touch /tmp/other")
		h.do(strings.ReplaceAll(timer, "JOB", "task") + "\n" + strings.ReplaceAll(check, "JOB", "other"))
	}
	first.do("runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE locks (name PRIMARY KEY)'; " + setup)
	second.write("cluster.token", first.do(readToken))
	second.do(setup + " --token-file cluster.token --peers " + first.address)

	if got, want := first.do("FROM_CALLER=1 "+command), "app True /opt/test /home/app service file None"; got != want {
		t.Errorf("the command's conditions are %q, want %q", got, want)
	}
	if out, err := second.try(command); err == nil || !strings.Contains(out, "the primary is n1") {
		t.Errorf("on a follower, the command printed %q and returned %v", out, err)
	}
	first.do("systemctl start other; test -e /tmp/other")
	second.do("systemctl start other task; test ! -e /tmp/other; test ! -e /srv/app/progress")

	// during runs a script as soon as the task holds its lock.
	during := func(h *host, script string) {
		h.do("timeout 150 sh -c 'until grep -qsx locked /srv/app/progress; do sleep 0.05; done'; " + script)
	}
	expectProgress := func(h *host, want string) {
		t.Helper()
		if got := strings.Fields(h.do("sort /srv/app/progress; : >/srv/app/progress")); strings.Join(got, " ") != want {
			t.Fatalf("the progress on %s is %q, want %q", h.name, got, want)
		}
	}
	for _, h := range hosts {
		h.do("systemctl start jobs")
	}
	first.await("grep -x claimed /srv/app/progress")
	for _, h := range hosts {
		h.write("/etc/cron.d/app", cronLine)
		h.do("systemctl start cron")
	}
	during(first, "lsnode status | grep 'on-primary command: python3'; lsnode switchover; systemctl stop cron")
	second.do("systemctl stop cron")
	expectProgress(first, "claimed locked requeued unlocked")

	// The lock's primary key fails the next task or job if the previous one has left its row.
	second.await("grep -x claimed /srv/app/progress")
	second.do("systemctl start --no-block task")
	during(second, "lsnode switchover")
	expectProgress(second, "claimed locked requeued unlocked")

	// Only a third voter lets a stop hand over.
	third := l.newHost(3, files.installed)
	third.do("useradd app; install -d -o app -g app /srv/app; touch /srv/app/.env credentials")
	third.write("cluster.token", first.do(readToken))
	third.do(setup + " --token-file cluster.token --peers " + first.address)
	first.await("grep -x claimed /srv/app/progress && test $(lsnode status --json | grep -c '\"voter\": true') = 3")
	first.do("systemctl start --no-block task")
	during(first, "systemctl stop lsnode jobs")
	expectProgress(first, "claimed locked requeued unlocked")
	first.do("! systemctl is-failed lsnode jobs task")
	first.do("systemctl start task other || true") // no node responds
	first.do("systemctl is-failed task; systemctl is-failed other")
}
