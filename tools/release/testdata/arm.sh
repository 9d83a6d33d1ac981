# Runs the ARM binary $1 and its child processes under emulation. Two nodes replicate what the
# native SQLite writes, the archive is restored, and the demo must pass. The emulator is registered
# only in this user namespace.
set -eu
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
printf '%s' ':aarch64:M::\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00:\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff:/usr/bin/qemu-aarch64:F' \
	>/proc/sys/fs/binfmt_misc/register
ip link set lo up
lsnode=$1 dir=$2
cd "$dir"
# within retries a command for two minutes, because emulation is slow.
within() {
	for _ in $(seq 240); do
		! "$@" >/dev/null 2>&1 || return 0
		sleep 0.5
	done
	echo "FAILED: $*" && tail -n 20 ./*.log && exit 1
}
sqlite3 app.db "PRAGMA journal_mode=wal; CREATE TABLE t(i)"
# Make n1 the only voter, so that it wins its election however slow the emulation is.
"$lsnode" run --name n1 --data-dir n1 --db app.db --timing wan --archive "file://$dir/archive" --listen 127.0.0.1:7401 --http 127.0.0.1:7481 >n1.log 2>&1 &
nodes=$!
within "$lsnode" health --data-dir n1
"$lsnode" join --nonvoter --name n2 --data-dir n2 --db app=copy.db --timing wan --token-file n1/cluster.token --peers 127.0.0.1:7401 --listen 127.0.0.1:7402 --http 127.0.0.1:7482 >n2.log 2>&1 &
nodes="$nodes $!"
within "$lsnode" health --data-dir n2
for i in $(seq 200); do sqlite3 -cmd ".timeout 10000" app.db "INSERT INTO t VALUES($i)"; done
"$lsnode" sync app --archived --data-dir n1 --timeout 60s
copied() { [ "$(sqlite3 copy.db "SELECT count(*), sum(i) FROM t")" = "200|20100" ]; }
within copied
"$lsnode" verify --deep --data-dir n1
"$lsnode" restore "file://$dir/archive/app" -o restored.db
[ "$(sqlite3 restored.db "PRAGMA integrity_check; SELECT count(*), sum(i) FROM t" | tr '\n' ' ')" = "ok 200|20100 " ]

# shellcheck disable=SC2086 # $nodes holds two process IDs
kill $nodes
wait
# The demo runs three nodes through a failover. Use the wan timing level, because emulated nodes need
# more time to renew their leases.
LSNODE_TIMING=wan "$lsnode" demo
