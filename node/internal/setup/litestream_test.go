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
