//go:build linux && cgo

package setup

import (
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writeArchive returns the URL of an archive that has a backup, but no record of its owner.
func writeArchive(t *testing.T) string {
	url := "file://" + t.TempDir()
	st, err := open.Open(t.Context(), url, open.Options{})
	testenv.Must(t, err)
	builder, err := sqlarchive.New(t.Context(), st, t.TempDir()+"/app.db", "CREATE TABLE t(v)")
	testenv.Must(t, err)
	testenv.Must(t, builder.Close())
	return url
}

// Without the owner's record, setup can check neither the token nor that the cluster is lost.
func TestRecoveryWithoutTheOwnersRecordNeedsAnAdoption(t *testing.T) {
	source, h, url := newMember(t, "timing: lan\n"), newTestHost(t), writeArchive(t)
	source.export()
	err := h.open().Configure(t.Context(), Request{Inherit: source.sitePath(), Settings: set("archive", url)})
	expectText(t, err, "has no "+layout.ClusterKey, "pass --adopt-archive")
	expectText(t, h.read(ConfigFile)+h.read(systemctlLog), "!archive", "!enable")

	out := h.configure(Request{Inherit: source.sitePath(), Settings: set("archive", url, "adopt-archive", "true")})
	expectText(t, out, "restoring the backups in "+url, "last archived commit of app")
}
