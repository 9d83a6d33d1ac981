//go:build linux && cgo

package setup

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSetupRejectsLitestream03Replica(t *testing.T) {
	url := "file://" + t.TempDir()
	st, err := open.Open(t.Context(), url, open.Options{})
	testenv.Must(t, err)
	testenv.Must(t, st.Put(t.Context(), "generations/3f9a1c0be27d4856/snapshots/00000000.snapshot.lz4", store.Bytes([]byte("x")), nil))
	if _, err := ProbeArchive(t.Context(), url, ""); err != nil {
		t.Errorf("ProbeArchive() for a member = %v, want nil", err)
	}
	if _, err := ProbeArchive(t.Context(), url, secure.NewToken().Reveal()); err == nil || !strings.Contains(err.Error(), "Litestream 0.3") {
		t.Errorf("ProbeArchive() = %v, want an error that names Litestream 0.3", err)
	}
}

func TestSetupRejectsLitestream05ReplicaWithoutDatabaseFile(t *testing.T) {
	h := newTestHost(t)
	h.write("/replica/ltx/9/0000000000000001-0000000000000001.ltx", "x", 0o644)
	r := Request{User: h.user, Settings: set("archive", "file://"+h.root+"/replica", "db", "app="+h.root+"/app.db")}
	expectText(t, h.open().Configure(t.Context(), r), "Litestream 0.5", "lsnode restore")
	expectText(t, h.read(systemctlLog), "!enable")

	h.write("/app.db", "restored", 0o644)
	expectText(t, h.configure(r), "starting a new cluster")
}
