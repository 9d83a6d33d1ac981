package main

import (
	"strings"
	"testing"
)

// jobRecipes holds the manual's ways to run jobs on the primary, filled in with the tasks of manage.py.
type jobRecipes struct{ command, cronLine, timer, check, workerUnit string }

func readJobRecipes(t *testing.T) jobRecipes {
	t.Helper()
	blocks := filledBlocks(t, "docs/recipes.md", "One-off commands and cron jobs", 4, "sudo ", "", "0 3 * * *", "* * * * *",
		"COMMAND", "python3 manage.py clearsessions")
	workerUnit := manual(t, "docs/applications.md", "(?s)```ini\n(\\[Unit]\nAfter=lsnode.service.*?)```")
	return jobRecipes{command: blocks[0], cronLine: blocks[1], timer: blocks[2], check: blocks[3],
		workerUnit: strings.Replace(workerUnit, "bin/jobs", "python3 manage.py work", 1)}
}

// installUnits installs the worker "jobs", the application's job "task", and another user's job "other".
func (r jobRecipes) installUnits(h *host) {
	h.lab.t.Helper()
	const asApp = "User=app\nWorkingDirectory=/opt/test\n"
	h.write("/etc/systemd/system/jobs.service", r.workerUnit+asApp)
	h.write("/etc/systemd/system/task.service", "[Service]\nType=oneshot\nExecStart=false\n"+asApp)
	h.write("/etc/systemd/system/other.service", "[Service]\nType=oneshot\nUser=nobody\nExecStart=touch /tmp/other")
	h.do(strings.ReplaceAll(r.timer, "JOB", "task") + "\n" + strings.ReplaceAll(r.check, "JOB", "other"))
}

// The manual's command, cron job, timers and worker unit run only on the primary. A task of three seconds that holds a lock in the
// database finishes despite a switchover or a stop, and the worker requeues its job.
func TestServersJobs(t *testing.T) {
	files := prepareLabs(t, "cron")
	t.Parallel()
	l := newLab(t, files)
	recipes := readJobRecipes(t)
	const setup = "lsnode setup --user app --db app=/srv/app/app.db --exec 'exec sleep infinity' --exec-dir /opt/test " +
		"--exec-env-file /srv/app/.env --env credentials --exec-stop-timeout 20s --timing wan --await"
	first, second := l.newHost(1, files.installed), l.newHost(2, files.installed)
	hosts := []*host{first, second}
	for _, h := range hosts {
		h.do("useradd app; install -d -o app -g app /srv/app; echo FROM_FILE=file >/srv/app/.env; mkdir -p " + dropIns)
		h.write("credentials", "FROM_SERVICE=service\nFROM_FILE=overruled")
		h.write(dropIns+"/override.conf", "[Service]\nSupplementaryGroups=mail")
		recipes.installUnits(h)
	}
	first.do("runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE locks (name PRIMARY KEY)'; " + setup)
	second.write("cluster.token", first.do(readToken))
	second.do(setup + " --token-file cluster.token --peers " + first.address)

	if got, want := first.do("FROM_CALLER=1 "+recipes.command), "app True /opt/test /home/app service file None"; got != want {
		t.Errorf("the command's conditions are %q, want %q", got, want)
	}
	if out, err := second.try(recipes.command); err == nil || !strings.Contains(out, "the primary is n1") {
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
		h.write("/etc/cron.d/app", recipes.cronLine)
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

// The manual's worker unit outlasts a missing migration, and its persistent timers make up for a missed run at boot.
func TestServersJobsThatStartEarly(t *testing.T) {
	files := prepareLabs(t, "cron")
	t.Parallel()
	h := newLab(t, files).newHost(1, files.installed)
	h.do("useradd app; install -d -o app -g app /srv/app; runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE t (x)'")
	h.do("lsnode setup --user app --db app=/srv/app/app.db --timing wan --await")
	readJobRecipes(t).installUnits(h)

	// By default, systemd gives up after five starts.
	h.do("systemctl start jobs")
	h.await("test $(systemctl show -p NRestarts --value jobs) -gt 5")
	h.do("runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE locks (name PRIMARY KEY)'")
	h.await("grep -x claimed /srv/app/progress")

	for _, job := range []string{"task", "other"} {
		h.write("/etc/systemd/system/"+job+".timer",
			"[Timer]\nOnCalendar=yearly\nPersistent=true\nAccuracySec=1ms\n[Install]\nWantedBy=multi-user.target") // the lab masks timers.target
		h.do("systemctl enable " + job + ".timer; mkdir -p /var/lib/systemd/timers; touch -d '2 years ago' /var/lib/systemd/timers/stamp-" + job + ".timer")
	}
	h.write(dropIns+"/slow.conf", "[Service]\nExecStartPre=sleep 3")
	h.shutDown()
	h.boot()
	h.await("grep -x unlocked /srv/app/progress && test -e /tmp/other")
	h.do("! systemctl is-failed task other")
}

// A command under --as-app has the umask and the variables that systemd gives the application.
func TestServersAsAppMatchesTheService(t *testing.T) {
	files := prepareLabs(t, "cron")
	t.Parallel()
	h := newLab(t, files).newHost(1, files.installed)
	h.do("useradd app; install -d -o app -g app /srv/app; runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE t (x)'; mkdir -p " + dropIns)
	h.write("/srv/app/report", "umask; env | grep ^X_ | sort; echo end")
	h.write("/etc/app.env", "X_FILE='from the file'\nX_BOTH=file\nX_UNSET=1\nexport X_EXPORTED=1")
	const variables = `[Service]
Environment=X_BOTH=line "X_QUOTED=a b" \
# a comment
  X_INNER='c d' X_ESCAPED=\x41\s$HOME X_SPECIFIERS=%S:%t:%h:%u:%N:%H:%%:%
EnvironmentFile=/etc/app*.env
EnvironmentFile=-/etc/missing
UnsetEnvironment=X_UNSET
`
	h.do("lsnode setup --user app --db app=/srv/app/app.db --exec 'sh report >own; exec sleep infinity' --exec-dir /srv/app --timing wan --await")
	for _, dropIn := range []string{"", "[Service]\nUMask=0002", variables} {
		h.write(dropIns+"/override.conf", dropIn)
		h.do("systemctl stop lsnode; rm -f /srv/app/own; systemctl daemon-reload; systemctl start lsnode")
		h.await("grep -x end /srv/app/own && lsnode on-primary -- true")
		if got, want := h.do("umask 077; lsnode on-primary --as-app -- sh report"), h.do("cat /srv/app/own"); got != want {
			t.Errorf("with the drop-in %q, the command has\n%s\nand the application has\n%s", dropIn, got, want)
		}
	}
}
