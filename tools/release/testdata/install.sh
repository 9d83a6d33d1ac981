# Runs as root in a Debian chroot with only loopback networking. Installs /old.deb, upgrades to
# /new.deb while a node is under write load, and removes the package.
set -eu
fail() {
	echo "FAILED: $*"
	exit 1
}
data=/var/lib/lsnode db=/srv/app/app.db
# node starts lsnode as the systemd unit would, and waits until it is ready.
node() {
	setsid runuser -u lsnode -- lsnode run --config /etc/lsnode/lsnode.yml >>/tmp/node.log 2>&1 &
	for _ in $(seq 300); do
		! lsnode health --data-dir $data >/dev/null 2>&1 || return 0
		sleep 0.2
	done
	cat /tmp/node.log
	fail "the node is not ready"
}
running() { lsnode status --data-dir $data --json | tr -d ' \n' | grep -o '"version":"[^"]*"' | head -1; }

ip link set lo up
dpkg -i /old.deb
[ "$(lsnode --version | head -1)" = "lsnode v1.0.0" ] || fail "the version is $(lsnode --version)"
[ -s /usr/share/man/man1/lsnode-run.1.gz ] && [ -s /usr/share/bash-completion/completions/lsnode ] || fail "man page or completion is missing"
lsnode config check /etc/lsnode/lsnode.yml
lsnode extension -o /tmp/lsnode.so && sqlite3 :memory: ".load /tmp/lsnode.so" || fail "SQLite can't load the extension"
install -d -o lsnode -g lsnode $data /srv/app
echo "listen: 127.0.0.1:7400" >>/etc/lsnode/lsnode.yml # an edited configuration must survive the upgrade
runuser -u lsnode -- sqlite3 $db "PRAGMA journal_mode=wal; CREATE TABLE t(i INTEGER PRIMARY KEY)"
node
[ "$(running)" = '"version":"v1.0.0"' ] || fail "the node says $(running)"

# Start a writer that counts its commits until it is stopped.
runuser -u lsnode -- sh -c '
	n=0
	while [ ! -e /tmp/stop ]; do
		if sqlite3 -cmd ".timeout 5000" /srv/app/app.db "INSERT INTO t DEFAULT VALUES" 2>>/tmp/writer.log; then n=$((n + 1)); fi
		echo $n >/tmp/written.new && mv /tmp/written.new /tmp/written # a reader never finds it empty
	done' &
writer=$!
sleep 2
dpkg -i /new.deb
grep -q 127.0.0.1:7400 /etc/lsnode/lsnode.yml || fail "the configuration was replaced"
lsnode health --data-dir $data || fail "the upgrade has hurt the node that runs"
before=$(cat /tmp/written)
pkill -TERM -o -x lsnode
while pgrep -f "lsnode run" >/dev/null; do sleep 0.1; done
node
[ "$(running)" = '"version":"v1.0.1"' ] || fail "after its restart the node says $(running)"
sleep 2
touch /tmp/stop
wait $writer
written=$(cat /tmp/written) rows=$(sqlite3 $db "SELECT count(*) FROM t")
[ ! -s /tmp/writer.log ] || fail "the writer has noticed: $(tail -3 /tmp/writer.log)"
[ "$written" -gt "$before" ] || fail "nothing was written after the restart"
[ "$written" -eq "$rows" ] || fail "$written commits were made and $rows are there"
lsnode verify --deep --data-dir $data

pkill -TERM -o -x lsnode
while pgrep -f "lsnode run" >/dev/null; do sleep 0.1; done
dpkg -r lsnode
[ ! -e /usr/bin/lsnode ] || fail "the program is still there"
[ "$(sqlite3 $db "SELECT count(*) FROM t")" -eq "$rows" ] || fail "the removal has changed the database"
echo "upgraded after $before commits, $rows in the end"
