package deploy

import "testing"

// The steps of docs/encryption.md for a host that inherits its archive. The key's path is relative to the service's directory.
func TestHostThatInheritsItsArchivePassesOnlyTheIdentity(t *testing.T) {
	runSetupScript(t, servicePrelude+`
		mkdir /opt/archive; touch /tmp/n2.db; rm /opt/app/app.db
		other 2 run $archive
		expect 0 ready setup --peers 10.0.0.2 --token-file /tmp/n2/cluster.token --await
		cd /opt
		expect 1 '/key does not exist' $lsnode setup --archive-identity key
		expect 0 ready $lsnode setup --archive-identity opt/key --archive-failover 1m --await
		cd /
		expect 0 'is valid' $lsnode config check
		case $out in *warning*) fail "config check warns: $out" ;; esac`)
}
