package daemon

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestUnknownSchemaSyntaxIsReportedAndReplicated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		wantReported := func(want bool) {
			t.Helper()
			time.Sleep(2 * problemInterval)
			for _, n := range w.nodes {
				problems := n.status().Problems
				reported := slices.ContainsFunc(problems, func(p api.Finding) bool {
					return strings.Contains(p.Message, "cannot parse: malformed database schema (fork)") && !p.Transient
				})
				if reported != want {
					t.Fatalf("%s reports the schema = %t, want %t: %+v", n.cfg.Name, reported, want, problems)
				}
				testenv.Must(t, w.client(n).Ready(t.Context()))
			}
		}
		wantReported(false)
		dbtest.SQLite(t, w.primary().path, dbtest.AddUnknownSyntax)
		wantReported(true)

		for _, n := range w.nodes {
			n.stop()
			dbtest.SQLite(t, w.primary(n).path, dbtest.Lenient+"INSERT INTO t VALUES(1)")
			w.restart(n)
			w.waitStable()
		}
		wantReported(true)

		dbtest.SQLite(t, w.primary().path, dbtest.RemoveUnknownSyntax)
		wantReported(false)
		for _, n := range w.nodes {
			dbtest.WantRows(t, n.path, "1 1 1")
			if renamed, _ := filepath.Glob(n.path + ".replaced-*"); len(renamed) > 0 {
				t.Errorf("%s has renamed its intact file: %s", n.cfg.Name, renamed)
			}
		}
	})
}
