package deploy

import (
	"os/exec"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// servicePrelude gives a simulated host a systemctl that really runs the node, so that one setup can configure and wait.
// While /run/restarting exists, it reports a node that has exited as restarting.
const servicePrelude = `
cat >/mnt/systemctl <<'END'
#!/bin/sh
running() { ! flock -n /run/node.lock true; }
case $* in
*ActiveState*) if running || [ -e /run/restarting ]; then echo active; fi ;;
*NRestarts*) [ ! -e /run/restarting ] || running || { echo >>/run/restarting; wc -l </run/restarting; } ;;
stop*) ! running || kill ${SIGNAL:-} $(cat /run/node.pid); flock -w 60 /run/node.lock true ;;
restart*) systemctl stop && systemctl enable ;;
enable*) running || {
	exec 9>/run/node.lock; flock 9; . /etc/lsnode/environment
	{ /mnt/program $COMMAND --config /etc/lsnode/lsnode.yml 9>&- & echo $! >/run/node.pid; wait; } >>/tmp/service.log 2>&1 &
} ;;
esac
END
printf '#!/bin/sh\ntail -n 20 /tmp/service.log\n' >/mnt/journalctl; chmod +x /mnt/journalctl
trap 'SIGNAL=-KILL systemctl stop; kill -KILL $pids 2>/dev/null || true; wait' EXIT
printed() { case $out in *"$1"*) ;; *) fail "the output lacks \"$1\": $out" ;; esac; }
# wipe turns the host into a new one.
wipe() { systemctl stop; rm -rf /etc/lsnode /etc/systemd/system/lsnode.service.d /var/lib/lsnode /opt/app; }
inherit() { $lsnode setup --inherit /opt/site.json --name n4 --listen 10.0.0.4:7400 --await "$@"; }
# refused TEXT FLAGS... checks that inherit fails without changing the host.
refused() { text=$1; shift; expect 1 "$text" inherit "$@"; [ ! -e /etc/lsnode ] || fail "a refused setup has changed the host: $*"; }
save() { expect 0 exported $lsnode setup --export -o /opt/site.json; }
fill() { retry $lsnode sql $1 "CREATE TABLE IF NOT EXISTS t AS SELECT 'kept' AS v"; retry $lsnode sync $1 --archived; }
restored() { expect 0 kept $lsnode sql $1 'SELECT v FROM t'; }
archive='--archive file:///opt/archive'
keys="--archive-identity /opt/key --archive-recipient $($lsnode archive keygen -o /opt/key)"
mkdir /opt/app; touch /opt/app/app.db
`

func TestSiteFileRecoversAServer(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		expect 0 ready setup $archive $keys --archive-votes --archive-retention 90d --await
		fill app; $lsnode restore app -o /opt/app/queue.db; expect 0 '' $lsnode register /opt/app/queue.db
		fill queue; retry sh -c "$lsnode status | grep 'expires after 90d'"
		expect 2 'takes no other flags' $lsnode setup --export -o /opt/site.json --exec ignored
		save; wipe
		expect 2 'needs a file' $lsnode setup --inherit= $archive
		expect 2 'needs --peers or --archive' inherit
		refused 'no member responds' --peers 10.0.0.1
		refused '--archive-identity' $archive --archive-identity /opt/other --archive-recipient $($lsnode archive keygen -o /opt/other)
		refused 'NO BACKUP FOUND' --archive file:///opt/typo
		refused 'token does not fit' $archive --token $($lsnode token new); printed 'last archived commit of app'
		expect 0 'checks passed' inherit $archive --check
		expect 0 configured setup --peers 10.0.0.9 # a mistaken first attempt
		echo text >/opt/app/queue.db
		touch /run/restarting; expect 1 'has disabled the service' inherit $archive; printed queue.db
		rm /run/restarting
		expect 0 'restoring the backups' inherit $archive --replace
		restored app; restored queue; [ -s /opt/app/queue.db ] || fail 'the registered database has another path'
		expect 0 'archive-votes: true' cat /etc/lsnode/lsnode.yml
		expect 1 '' grep -E 'replace|peers|retention' /etc/lsnode/lsnode.yml
		retry sh -c "$lsnode status | grep 'expires after 90d'"
		expect 0 ignoring inherit $archive; printed unchanged`)
}

func TestSiteFileRecoversWithoutADamagedDatabase(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		touch /opt/app/logs.db
		expect 0 ready setup $archive --db /opt/app/logs.db --await
		fill app; fill logs; save; wipe
		find /opt/archive/logs -name '*.ltx' -exec truncate -s 10 {} +
		touch /run/restarting; expect 1 '--skip-database logs' inherit $archive; rm /run/restarting
		[ "$(echo "$out" | grep -c 'without this database')" = 1 ] || fail "the error is not printed once: $out"
		printed 'does not take the archive later'
		expect 0 ready inherit $archive --skip-database logs; printed 'database logs is unregistered'
		restored app
		expect 1 '' grep skip-database /etc/lsnode/lsnode.yml`)
}

func TestSkippedDatabaseReturnsAsSetupAdvises(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		touch /opt/app/logs.db
		expect 0 ready setup $archive --db /opt/app/logs.db --await
		fill app; fill logs; save; wipe
		cp -a /opt/archive/logs /opt/intact; find /opt/archive/logs -name '*.ltx' -exec truncate -s 10 {} +
		touch /run/restarting; expect 1 'may already have taken the archive' inherit $archive --adopt-archive; rm /run/restarting
		printed 'has disabled the service, so that it does not try again'
		expect 0 ready inherit $archive --adopt-archive --skip-database logs
		$lsnode restore app -o /opt/app/logs.db # stands for a file that the application creates
		expect 0 'lsnode register logs=/opt/app/logs.db' $lsnode setup --await; printed 'lsnode restore logs -o FILE'

		cp -a /opt/intact/. /opt/archive/logs
		expect 0 '' $lsnode restore logs -o /opt/logs.restored
		systemctl stop; rm /opt/app/logs.db*; cp /opt/logs.restored /opt/app/logs.db
		expect 0 ready setup --await
		expect 0 logs $lsnode register logs=/opt/app/logs.db
		expect 0 ready $lsnode setup --await
		case $out in *warning*) fail "setup still warns: $out" ;; esac
		restored logs
		expect 0 '' $lsnode restore logs -o /opt/newest.db; grep -q kept /opt/newest.db || fail 'the newest backup lacks the rows'`)
}

// replacedPrelude leaves the host as the stopped only member of a cluster that n2 has recovered.
const replacedPrelude = servicePrelude + `
expect 0 ready setup $archive --await
fill app; save; systemctl stop
other 2 run $archive --token-file /var/lib/lsnode/cluster.token
settings() { find /etc/lsnode /etc/systemd/system/lsnode.service.d -type f -printf '%p %m %u ' -exec cksum {} \; | sort; }
`

func TestRefusedJoinOfAStoppedMemberChangesNothing(t *testing.T) {
	runSetupScript(t, replacedPrelude+`
		before=$(settings)
		for flags in '' '--await --priority 7 --writable /opt/uploads'; do
			expect 1 'a recovery has replaced' $lsnode setup --inherit /opt/site.json --peers 10.0.0.2 $flags
			[ "$(settings)" = "$before" ] || fail "a refused join has changed the settings: $before; now $(settings)"
			flock -n /run/node.lock true || fail 'a refused join has left the node running'
		done
		systemctl enable; retry $lsnode health; restored app`)
}

func TestStoppedMemberStoresNewPeers(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		expect 0 ready setup --await; systemctl stop
		expect 0 'changed priority, peers' $lsnode setup --peers 10.0.0.2 --priority 7 --await
		expect 0 10.0.0.2 cat /etc/lsnode/lsnode.yml; printed 'priority: 7'
		expect 0 COMMAND=join cat /etc/lsnode/environment
		expect 0 unchanged $lsnode setup --peers 10.0.0.2 --priority 7`)
}

func TestAwaitWarnsOfAReplacementRightAfterAStart(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		mkdir /opt/archive; touch /tmp/n2.db; rm /opt/app/app.db
		other 2 run $archive; old=$!
		token='--token-file /tmp/n2/cluster.token'
		expect 0 ready setup --peers 10.0.0.2 $token --no-promote --await
		retry $lsnode sql app 'CREATE TABLE IF NOT EXISTS t (v)'; retry $lsnode sync --data-dir /tmp/n2 app --archived
		systemctl stop; kill $old; wait $old || true
		other 3 run $archive $token
		$lsnode run $archive $(flags 2) >/tmp/n2.log 2>&1 & pids="$pids $!"
		for _ in 1 2 3; do
			expect 0 'warning: a recovery has replaced the cluster of n1' setup --await; printed '--peers 10.0.0.3:7400'
			systemctl stop
		done`)
}

func TestSiteFileJoinsOnlyItsRunningCluster(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		mkdir /opt/archive; touch /tmp/n2.db; rm /opt/app/app.db
		other 2 run $archive $keys --archive-votes
		expect 0 ready setup --peers 10.0.0.2 --token-file /tmp/n2/cluster.token --archive-identity /opt/key --await
		retry $lsnode sql app "CREATE TABLE IF NOT EXISTS t AS SELECT 'kept' AS v"; retry $lsnode sync --data-dir /tmp/n2 app --archived
		save; expect 0 '"votes": true' cat /opt/site.json; printed file:///opt/archive; printed age1
		retry $lsnode leave; wipe
		refused 'pass --peers 10.0.0.2:7400 instead' $archive
		expect 0 'export it again' $lsnode token rotate --data-dir /tmp/n2
		refused 'rejects the token' --peers 10.0.0.2
		join='--peers 10.0.0.1,10.0.0.2 --token-file /tmp/n2/cluster.token'
		mkdir /opt/app; $lsnode restore file:///opt/archive/app --identity /opt/key -o /opt/app/app.db
		sed -i s/kept/mine/ /opt/app/app.db
		refused 'pass --replace' $join
		sed -i s,/opt/archive,/opt/abandoned, /opt/site.json
		expect 0 ready inherit $join --replace; printed "the cluster's apply"
		restored app
		expect 1 '' grep -E 'archive(-recipient|-votes)?:|replace' /etc/lsnode/lsnode.yml`)
}

func TestStaleSiteFileAdoptsOnlyALostCluster(t *testing.T) {
	if !testenv.Long() {
		t.Skip("watches an archive for uploads; set LSNODE_LONG=1")
	}
	runSetupScript(t, servicePrelude+`
		expect 0 ready setup $archive $keys --await
		fill app; save; cp /var/lib/lsnode/cluster.token /opt/old.token
		expect 0 '' $lsnode token rotate
		systemctl stop; mv /var/lib/lsnode /tmp/n1; mv /opt/app /opt/moved; wipe
		$lsnode run --name n1 --listen 10.0.0.1:7400 --http 127.0.0.1:7481 --data-dir /tmp/n1 --db /opt/moved/app.db $archive $keys >/tmp/n1.log 2>&1 &
		pids=$!; retry $lsnode sync --data-dir /tmp/n1 app --archived
		refused 'seems to be running' $archive
		refused 'seems to be running' $archive --adopt-archive

		insert="$lsnode sql --data-dir /tmp/n1 app"
		for _ in $(seq 600); do $insert 'INSERT INTO t VALUES (1)' || break; sleep 0.2; done >/dev/null 2>&1 &
		retry $insert 'INSERT INTO t VALUES (1)'; retry $lsnode sync --data-dir /tmp/n1 app --archived
		expect 1 'still uploading' unshare --net sh -c "ip link set lo up; $lsnode setup --inherit /opt/site.json $archive --adopt-archive"
		kill $pids; wait; pids=''

		refused 'token does not fit' $archive
		expect 0 'checks passed' inherit $archive --token-file /tmp/n1/cluster.token --check
		expect 0 'another token than the file' inherit $archive --adopt-archive
		restored app
		expect 1 differ cmp /opt/old.token /var/lib/lsnode/cluster.token`)
}

func TestWayBackFromAFailedFirstExec(t *testing.T) {
	if !testenv.Long() {
		t.Skip("waits for an application to fail repeatedly; set LSNODE_LONG=1")
	}
	runSetupScript(t, servicePrelude+`
		expect 0 ready setup --await
		expect 0 'changed archive' $lsnode setup $archive --await; fill app
		expect 1 'go back' $lsnode setup --exec no-such-server --port 8080=3000 --await
		expect 0 changed sh -c "$(echo "$out" | grep '^  cp ')"
		expect 0 ready $lsnode setup --await; fill app
		expect 1 '' grep -r no-such-server /etc/lsnode`)
}

func TestAwaitWarnsOfAProcessThatUsesAReplacedFile(t *testing.T) {
	if _, err := exec.LookPath("sqlite3"); err != nil {
		t.Skip("needs sqlite3")
	}
	runSetupScript(t, servicePrelude+`
		expect 0 ready setup $archive --await; fill app
		$lsnode restore app -o /opt/app/copy.db
		mkfifo /tmp/sql; sqlite3 /opt/app/app.db </tmp/sql >/tmp/application.log 2>&1 & pids=$!
		exec 8>/tmp/sql; echo 'SELECT v FROM t;' >&8; retry grep kept /tmp/application.log
		mv /opt/app/copy.db /opt/app/app.db
		retry sh -c "$lsnode status | grep 'has locked out'"
		expect 0 "warning: app on n1 has locked out a process (PID $pids)" $lsnode setup --await; printed 'lsnode restart-app'`)
}
