package deploy

import (
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// setupPrelude defines the shell functions of the tests that run "lsnode setup" beside real nodes.
const setupPrelude = `set -eu
lsnode=/mnt/program pids=''
trap 'kill $pids 2>/dev/null || true; wait' EXIT
fail() { echo "$*"; tail -n 20 /tmp/*.log; exit 1; } >&2
# expect STATUS TEXT COMMAND... checks a command's exit status and output.
expect() {
	want=$1:$2 status=0; shift 2
	out=$("$@" 2>&1) || status=$?
	case $status:$out in "${want%%:*}":*"${want#*:}"*) ;; *) fail "$*: got $status:$out; want $want" ;; esac
}
retry() { for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; fail "$* keeps failing"; }
setup() { $lsnode setup --user root --name n1 --listen 10.0.0.1:7400 --db /opt/app/app.db "$@"; }
service() { . /etc/lsnode/environment; $lsnode $COMMAND --config /etc/lsnode/lsnode.yml >/tmp/n1.log 2>&1 & pids="$pids $!"; }
flags() { echo --name n$1 --data-dir /tmp/n$1 --db app=/tmp/n$1.db --listen 10.0.0.$1:7400 --http 127.0.0.1:748$1; }
other() { n=$1; shift; $lsnode "$@" $(flags $n) >/tmp/n$n.log 2>&1 & pids="$pids $!"; retry $lsnode health --data-dir /tmp/n$n; }
`

// runSetupScript runs a shell script on a simulated host.
func runSetupScript(t *testing.T, script string) {
	t.Parallel()
	testenv.Extended(t, "runs setup and several nodes")
	runTool(t, ".", "", "env", "HOSTS="+newHosts(t).dir, "testdata/ssh", names[0], setupPrelude+script)
}

func TestSetupOfAMemberStoresPeersAndRefusesOtherClusters(t *testing.T) {
	runSetupScript(t, `
		expect 0 'has no backups yet' setup --archive file:///opt/archive --or-join
		service; expect 0 ready $lsnode setup --await
		! grep 'NO BACKUP FOUND' /tmp/n1.log || fail 'a first setup logs a warning'
		other 2 run --token-file /etc/lsnode/cluster.token
		other 3 run
		expect 1 'peer 10.0.0.2:7400 belongs to another cluster' setup --peers 10.0.0.1,10.0.0.2
		expect 1 'peer 10.0.0.3:7400 belongs to another cluster' setup --peers 10.0.0.3
		expect 0 'changed peers' setup --peers 10.0.0.4
		expect 0 unchanged setup --peers 10.0.0.4
		expect 0 COMMAND=join cat /etc/lsnode/environment
		! grep -E "stop|restart" /etc/systemctl.log || fail 'new peers restart the node'`)
}

func TestSetupChecksTheArchiveThatAFollowerReports(t *testing.T) {
	runSetupScript(t, `
		mkdir /opt/archive
		other 2 run --archive file:///opt/archive
		other 3 join --peers 10.0.0.2 --token-file /tmp/n2/cluster.token
		retry test -e /tmp/n3/archive-settings.json
		join="$lsnode setup --check --user root --listen 10.0.0.1:7400 --peers 10.0.0.3 --token-file /tmp/n2/cluster.token"
		unmounted() { unshare --mount sh -c "mount -t tmpfs tmpfs /opt/archive && $*"; }
		expect 0 'checks passed' $join
		expect 1 'holds no archive on this host' unmounted $join
		for flag in --no-promote --nonvoter --archive=off; do expect 0 'checks passed' unmounted $join $flag; done`)
}

func TestSetupReportsTheOutcomeOfARecovery(t *testing.T) {
	runSetupScript(t, `
		mkdir /opt/archive; touch /tmp/n2.db
		other 2 run --archive file:///opt/archive
		retry $lsnode sql --data-dir /tmp/n2 app 'CREATE TABLE IF NOT EXISTS t (v)'
		retry $lsnode sync --data-dir /tmp/n2 app --archived
		kill $pids; wait; pids=''
		token='--token-file /tmp/n2/cluster.token'
		for dir in /opt/typo /opt; do expect 0 'NO BACKUP FOUND in' setup --check $token --archive file://$dir; done
		recover="$token --archive file:///opt/archive --peers 10.0.0.1,10.0.0.3 --bootstrap-expect 2"
		expect 0 'restores nothing' setup --check $token --archive file:///opt/archive --peers 10.0.0.3
		expect 0 'NO BACKUP FOUND of database more' setup --check $recover --db /opt/more.db
		expect 0 'restoring the backups' setup $recover

		# n3 has the lowest ID, so it restores, and refuses its file.
		mkdir /tmp/n3; echo '{"version": 1, "node": "00000000000000000000000000"}' >/tmp/n3/identity.json
		echo text >/tmp/n3.db
		service
		for _ in $(seq 300); do [ -e /tmp/done ] || timeout 60 $lsnode join $recover $(flags 3) || sleep 0.2; done >/tmp/n3.log 2>&1 &
		expect 1 '/tmp/n3.db: the file already exists' sh -c "trap 'touch /tmp/done' EXIT; $lsnode setup --await"
		wait $!
		other 3 join $recover --replace
		expect 0 ready $lsnode setup --await`)
}

func TestSetupPrintsTheAgeOfAnEncryptedBackup(t *testing.T) {
	runSetupScript(t, `
		mkdir /opt/archive; touch /tmp/n2.db /tmp/gone.db
		archive="--archive file:///opt/archive --archive-identity /opt/key --archive-recipient $($lsnode archive keygen -o /opt/key)"
		other 2 run $archive --db /tmp/gone.db
		for db in app gone; do
			retry $lsnode sql --data-dir /tmp/n2 $db 'CREATE TABLE IF NOT EXISTS t (v)'
			retry $lsnode sync --data-dir /tmp/n2 $db --archived
		done
		expect 0 'is deleted' $lsnode unregister --data-dir /tmp/n2 gone --delete --yes
		kill $pids; wait; pids=''
		expect 0 'last archived commit of app is from' setup $archive --token-file /tmp/n2/cluster.token
		case $out in *gone* | *unknown*) fail "setup counts a deleted database: $out" ;; esac`)
}

func TestSetupWarnsAboutRiskySettings(t *testing.T) {
	runSetupScript(t, `
		expect 0 'stop the application' setup --check --replace
		expect 0 'cannot restart the application' setup --check --port 8080=3000
		expect 0 'checks passed' setup --check --port 8080=3000 --on-promote true
		case $out in *warning*) fail "setup warns despite --on-promote: $out" ;; esac
		expect 0 configured setup --archive file:///opt/archive
		service; retry sh -c "$lsnode status | grep 'expires after 30d'"
		expect 0 'from 30 days to 6 minutes. Any older restore points are deleted 10 minutes after' setup --archive-retention 6m`)
}
