#!/usr/bin/env bash
# Saves a cluster of the given lsnode binary for TestSavedClusterContinues: two hosts and a voting archive, with a Raft
# snapshot, tasks before and after that snapshot, a change log, a sink that is behind, and a site file.
#
#   save.sh BINARY OUTPUT.tar.gz      as root
set -euo pipefail
[ -n "${INSIDE-}" ] || INSIDE=1 exec unshare --mount --net --pid --fork --mount-proc "$0" "$(realpath "$1")" "$(realpath "$2")"
ip link set lo up
for dir in /srv /run; do mount -t tmpfs tmpfs "$dir"; done
mkdir -p /run/{bin,upper,work,systemd/system} /srv/{n1,n2,archive}
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
cp "$1" /run/bin/lsnode
ln -s /bin/true /run/bin/systemctl # the export only queries it
PATH=/run/bin:$PATH
cd /srv

await() {
	for _ in $(seq 1200); do
		! "$@" >/dev/null 2>&1 || return 0
		sleep 0.1
	done
	echo "timed out: $*" >&2
	return 1
}
on() { lsnode "$2" --data-dir "/srv/$1/data" "${@:3}"; }
has() { on "$1" status --json | tr -d ' \n' | grep -q "$2"; }
sql() { sqlite3 -cmd '.timeout 10000' n1/app.db "$1"; }

for n in 1 2; do
	cat >/run/n$n.yml <<-END
		name: n$n
		data-dir: /srv/n$n/data
		listen: 127.0.0.1:740$n
		http: 127.0.0.1:748$n
		db: app=/srv/n$n/app.db
		archive: file:///srv/archive
		archive-votes: true
		timing: wan
		changes: app
		changes-to: crm=http://127.0.0.1:9000/#from=start&secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw
	END
done

# The receiver acknowledges changes until the file /run/refuse exists.
python3 -c '
import http.server, os
class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        refuse = os.path.exists("/run/refuse")
        if not refuse:
            open("/run/received", "ab").write(body)
        self.send_response(503 if refuse else 204)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 9000), Receiver).serve_forever()' 2>/dev/null &

sql 'PRAGMA journal_mode=wal; CREATE TABLE t(id INTEGER PRIMARY KEY, v)' >/dev/null
lsnode run --config /run/n1.yml 2>/run/n1.log &
n1=$!
await on n1 health
lsnode join --config /run/n2.yml --peers 127.0.0.1:7401 --token-file n1/data/cluster.token 2>/run/n2.log &
n2=$!
await on n1 health --cluster
await has n1 '"may_fail":1'

on n1 once --id in-snapshot -- sqlite3 n1/app.db 'CREATE TABLE first(v)'
sql "INSERT INTO t(v) VALUES('delivered')"
await grep -q delivered /run/received
sleep 5 # the primary records a sink's offset periodically
touch /run/refuse
mkdir -p /etc/lsnode
cp /run/n1.yml /etc/lsnode/lsnode.yml
echo 'DATABASE_PASSWORD="a b#c"' >/etc/lsnode/environment
lsnode setup --export -o site.json

# While a host is down, the archive votes, and the primary compacts a long Raft log.
kill -KILL $n2
await has n1 '"state":"needed"'
for _ in $(seq 140); do
	on n1 pause >/dev/null 2>&1
	on n1 resume >/dev/null 2>&1
done
await compgen -G 'n1/data/raft/snapshots/*/state.bin'
on n1 once --id in-log -- sqlite3 n1/app.db 'CREATE TABLE second(v)'
sql "INSERT INTO t(v) VALUES('pending')"
on n1 sync app
kill -KILL $n1
sleep 5 # the guard fences the database
tar --sparse --warning=no-file-ignored -czf "$2" .
