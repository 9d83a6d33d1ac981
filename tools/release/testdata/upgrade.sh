# Sets up three hosts, upgrades them under write load, and removes the package from one host.
each 'useradd --system app'
sh /old/hosts.sh --db app=$db --user app $hosts
[ "$(status $HOST1 | grep -c '"voter": true')" = 3 ] || fail "there are not three voters"

# On each host an application tries to write, counts its commits and logs errors. The only errors
# allowed are those that mean the host is not the primary.
ssh root@"$(primary)" "runuser -u app -- sqlite3 $db 'PRAGMA journal_mode=wal; CREATE TABLE t(host)'" >/dev/null
each "for _ in \$(seq 100); do ! runuser -u app -- sqlite3 $db 'SELECT 1 FROM t' 2>/dev/null || exit 0; sleep 0.1; done; exit 1"
each "setsid runuser -u app -- sh -c 'n=0
	while [ ! -e /tmp/stop ]; do
		! sqlite3 -cmd \".timeout 5000\" $db \"INSERT INTO t VALUES(1)\" 2>>/tmp/errors || n=\$((n + 1))
		sleep 0.05
	done
	echo \$n >/tmp/written.new; mv /tmp/written.new /tmp/written' >/dev/null 2>&1 </dev/null &"
before=$(primary)
sh /new/hosts.sh $hosts
[ "$(status $HOST1 | grep -c '"version": "v1.0.1"')" = 3 ] || fail "not all nodes run the new version"
[ "$(primary)" != "$before" ] || fail "the primary was upgraded and has not handed over"
each 'touch /tmp/stop; while [ ! -e /tmp/written ]; do sleep 0.1; done'
each '! grep -v readonly /tmp/errors'
all=0 writers=0
for host in $HOST1 $HOST2 $HOST3; do
	n=$(ssh root@$host cat /tmp/written)
	all=$((all + n)) writers=$((writers + (n > 0)))
done
[ $writers -ge 2 ] || fail "$writers hosts have written"
each "for _ in \$(seq 100); do [ \"\$(runuser -u app -- sqlite3 $db 'SELECT count(*) FROM t')\" != $all ] || exit 0; sleep 0.1; done; exit 1"

ssh root@$HOST1 dpkg -r lsnode | grep -q "lsnode release" || fail "the package doesn't say how a copy can be written to without it"
each "[ \"\$(runuser -u app -- sqlite3 $db 'SELECT count(*) FROM t')\" = $all ]"
runs() { ssh root@$1 "pgrep -f '[l]snode.(run|join)'" >/dev/null; }
runs $HOST2 || fail "the lsnode that runs on host 2 is not seen"
! runs $HOST1 || fail "the removed lsnode still runs"
echo "upgraded under load: $all commits by $writers hosts, none lost"
