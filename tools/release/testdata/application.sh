# Checks of the tutorial's job worker and environment, which TestTutorial runs between and after the tutorial's steps.

# jobs_run NOTE writes a note, and checks that the only job worker runs on the primary and processes it.
jobs_run() {
	until_true worker_is_on_primary
	curl -fsS -m 30 -o /dev/null -d text=$1 http://$HOST3/ || fail "$1: cannot write"
	until_true has_author $1
}
worker_is_on_primary() {
	workers=$(for host in $HOST1 $HOST2 $HOST3; do ssh root@$host "pgrep -xf 'python3 worker.py'" | sed "s/.*/$host/"; done)
	[ -n "$workers" ] && [ "$workers" = "$(primary)" ]
}
has_author() { ssh root@$HOST1 "runuser -u app -- sqlite3 $db \"SELECT author FROM notes WHERE text = '$1'\"" | grep -q .; }

# greets TEXT checks the variable GREETING of every application and job worker.
greets() {
	each "pids=\$(pgrep -xf 'python3 (app|worker).py') && for pid in \$pids; do
		grep -qxzF 'GREETING=$1' /proc/\$pid/environ || exit; done"
}

# change_environment deploys a variable under load, and then one with which the application cannot start.
change_environment() {
	echo "GREETING='a \"b\" c'" >greeting.env
	echo 'GREETING=broken
PYTHONHOME=/missing' >broken.env
	start_load
	sh dist/hosts.sh --env greeting.env $HOSTS || fail "cannot change a variable"
	refused "Restored the previous application" sh dist/hosts.sh --env broken.env $HOSTS
	stop_load notes
	greets 'a "b" c'
	each '! grep PYTHONHOME /etc/lsnode/environment && [ ! -e /etc/lsnode/environment.previous ]'
}

# warns_of_sandbox checks the warnings on a host where exec was set by hand, and that "lsnode setup" ends them.
warns_of_sandbox() {
	ssh root@$1 'rm /etc/systemd/system/lsnode.service.d/paths.conf /etc/systemd/system/lsnode.service.d/00-plain-service.conf &&
		systemctl daemon-reload && systemctl restart lsnode'
	ssh root@$1 lsnode config check 2>&1 | grep MemoryDenyWriteExecute || fail "config check does not warn"
	until_true ssh root@$1 'journalctl -u lsnode | grep MemoryDenyWriteExecute'
	ssh root@$1 'lsnode setup && lsnode setup --await' || fail "setup does not repair the sandbox"
	! ssh root@$1 lsnode config check 2>&1 | grep MemoryDenyWriteExecute || fail "config check still warns"
}
