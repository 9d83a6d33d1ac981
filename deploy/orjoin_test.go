package deploy

import "testing"

func TestSetupReportsTheOutcomeOfOrJoin(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		$lsnode token new -o /opt/token
		start() { setup $archive --or-join --token-file /opt/token --await; }
		expect 0 'started a new cluster' start
		fill app; wipe
		expect 0 'recovered the cluster' start
		restored app
		expect 0 ready start
		case $out in *recovered*) fail "a second setup reports a recovery: $out" ;; esac
		wipe
		other 2 run $archive --token-file /opt/token
		retry $lsnode sync --data-dir /tmp/n2 app --archived
		expect 0 'joined the running cluster' start`)
}
