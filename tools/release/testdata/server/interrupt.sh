# Interrupts setup while the node is stopping, and checks that the service starts again with the new setting.
set -eu
retry() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; echo "$* keeps failing"; exit 1; }
install -d -o daemon /srv/slow
# The application exits only once the file "go" exists.
cat >/srv/slow/start <<'END'
trap 'touch stopping; until rm go 2>/dev/null; do sleep 0.1; done; exit' TERM
touch started
sleep 600 & wait
END
lsnode setup --user daemon --db app=/srv/slow/app.db --exec 'exec sh start' --exec-dir /srv/slow --exec-stop-timeout 20s --await
size=200
for signal in INT HUP KILL; do
	size=$((size + 1))
	rm -f /srv/slow/stopping /srv/slow/started
	setsid env --default-signal lsnode setup --log-bytes ${size}MB &
	retry test -e /srv/slow/stopping
	# SIGKILL also reaches systemctl, as at the end of a login session.
	children=''
	[ $signal != KILL ] || children=$(cat /proc/$!/task/*/children)
	kill -s $signal -- -$! $children
	wait $! || true
	touch /srv/slow/go
	retry test -e /srv/slow/started
	lsnode setup --log-bytes ${size}MB --await | grep -x unchanged
	echo "started again after SIG$signal"
done
touch /srv/slow/go
