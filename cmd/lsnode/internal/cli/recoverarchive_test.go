//go:build linux && cgo

package cli

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

func TestRecoverComparesWithTheArchive(t *testing.T) {
	url := "file://" + t.TempDir()
	st, err := open.Open(t.Context(), url, open.Options{})
	if err != nil {
		t.Fatal(err)
	}
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	if err := st.Put(t.Context(), layout.ClusterKey, store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		url  string
		last walstream.TXID
		want string
	}{
		{url, 3, "n3 has every archived commit"},
		{url, 2, "A disaster recovery keeps the archived commits, and is recommended"},
		{url, 2, "ends with transaction 3 there, and with 2 here"},
		{url + "/unmounted", 3, "It is unknown whether the archive has commits that n3 lacks"},
	} {
		dataDir, out := t.TempDir(), new(bytes.Buffer)
		declared := fmt.Sprintf(`{"version":1,"nodes":{"n1":{"version":1,"urls":[%q]}}}`, tt.url)
		if err := os.WriteFile(filepath.Join(dataDir, "archive-settings.json"), []byte(declared), 0o600); err != nil {
			t.Fatal(err)
		}
		a := &app{ctx: t.Context(), err: out, settings: &settings{}}
		a.compareArchives(dataDir, replication.SurveyedNode{Name: "n3", Databases: map[string]quorum.LastTxn{"app": {Epoch: 1, TXID: tt.last}}})
		if !strings.Contains(out.String(), tt.want) {
			t.Errorf("got %q, want %q", out, tt.want)
		}
	}
}
