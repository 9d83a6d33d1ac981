package deploy

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A follower with other files fails a deploy that includes the primary. A deploy of that host alone waits, and says why.
func TestDeployWithDifferentFilesFailsOrExplainsItsWait(t *testing.T) {
	testenv.Tool(t, "sqlite3", "python3")
	runSetupScript(t, `
		migrate() { echo "$lsnode once --data-dir $1 -- sh m.sh && exec python3 -m http.server --bind 127.0.0.1 $2"; }
		mkdir /opt/one /opt/two /opt/three; echo true | tee /opt/one/m.sh >/opt/two/m.sh
		expect 0 '' setup --timing wan --exec-on always --exec-dir /opt/one --exec "$(migrate /var/lib/lsnode 8001)" \
			--exec-health http://127.0.0.1:8001/
		sqlite3 /opt/app/app.db 'PRAGMA journal_mode=WAL; CREATE TABLE t(v)'
		service; expect 0 ready $lsnode setup --await
		other 2 join --peers 10.0.0.1 --token-file /etc/lsnode/cluster.token --exec-on always --exec-dir /opt/two \
			--exec "$(migrate /tmp/n2 8002)" --exec-health http://127.0.0.1:8002/
		retry grep 'already run' /tmp/n2.log; retry $lsnode switchover --to n2

		echo '# 12:01' >/opt/one/m.sh; echo '# 12:02' >/opt/two/m.sh
		expect 1 'differ between the hosts' $lsnode restart-app --timeout 1m

		echo '# 12:03' >/opt/three/m.sh
		setup --exec-dir /opt/three >/tmp/setup.log 2>&1 & deploy=$!; pids="$pids $!"
		retry grep '^waiting: n1: .*its files differ' /tmp/setup.log
		expect 0 'its files differ' $lsnode status
		cd /opt/three; expect 0 '' $lsnode once --data-dir /tmp/n2 -- sh m.sh
		wait $deploy || fail 'the deploy fails although the primary has run the command'`)
}

func TestHostsReportsAWaitWhileSetupRuns(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "runs hosts.sh")
	h := newHosts(t)
	// This setup fails as soon as its message has arrived. The hosts see the directory bin as /mnt.
	h.writeFile("bin/lsnode", `#!/bin/sh
		[ "$1" = setup ] || exit 1
		echo 'waiting: n1: the reason' >&2
		for _ in $(seq 300); do
			if grep -qx '10.0.0.1: waiting: n1: the reason' /mnt/printed; then printf 'it has arrived'; break; fi
			sleep 0.1
		done
		exit 1`, 0o755)
	h.writeFile("real.sh", read(t, "hosts.sh"), 0o644)
	h.writeFile("hosts.sh", `sh real.sh "$@" 2>bin/printed || cat bin/printed`, 0o644)
	if got, want := h.mustRun(h.argv...), "hosts.sh: 10.0.0.1: it has arrived"; !strings.Contains(got, want) {
		t.Errorf("hosts.sh printed %q, want %q", got, want)
	}
}
