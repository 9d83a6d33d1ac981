//go:build linux && cgo

package setup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestAgesListNewestBackupsAndCountUnknownOnes(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	times := map[string]time.Time{"unreadable": {}, "shop": now.Add(-49*time.Hour - time.Second)}
	for i := range 6 {
		times[fmt.Sprint("idle", i)] = now.AddDate(-1, 0, 0)
	}
	got := describeAges(times, node.Config{Databases: []node.Database{{Name: "shop", Path: "/srv/shop.db"}}}, now)
	if want := "the last archived commit of shop is from 2026-02-26T22:59:59Z, 2 days 1 hour ago; it goes to /srv/shop.db\n"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want it to start with %q", got, want)
	}
	for _, want := range []string{"it goes to the data directory", "and 2 more", "unknown for 1 of 8", "each database without a --db goes to the data"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}

// The archive does not show whether app is a tenant, or was added with --db after the export.
func TestRecoveryNamesTheDatabasesThatGoToTheDirectory(t *testing.T) {
	url, dir := writeArchive(t), testenv.PublicDir(t)
	source, h := newMember(t, "db: [other="+dir+"/other.db]\ndb-dir: "+dir+"\n"), newTestHost(t)
	source.export()
	out := h.configure(Request{Inherit: source.sitePath(), Settings: set("archive", url, "adopt-archive", "true")})
	expectText(t, out, "have no --db, and go to "+dir+": app;", "--db NAME=PATH")
}
