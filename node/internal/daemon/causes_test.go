package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A young cluster has no Raft snapshot, so a node that starts without a quorum has an empty cluster state.
func TestVotersWithoutAQuorumAfterARestartNameTheMissingOnes(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ voters, started int }{"one of three": {3, 1}, "two of five": {5, 2}} {
		t.Run(name, func(t *testing.T) {
			if tt.voters > 3 {
				testenv.Extended(t, "starts five nodes")
			}
			virtualtest.Run(t, func(t *testing.T) {
				l := startArchiving(t, false, make([]Config, tt.voters-1)...)
				hosts := l.members()
				for _, h := range hosts {
					h.crash(false)
				}
				for _, h := range hosts[:tt.started] {
					h.start()
				}
				var missing []string
				for _, h := range hosts[tt.started:] {
					missing = append(missing, h.cfg.Name)
				}
				slices.Sort(missing)
				l.await("a running node", func() bool { return hosts[0].node() != nil })
				if i := slices.IndexFunc(l.problems(hosts[0]), func(p api.Finding) bool { return p.Kind == health.KindNode }); i >= 0 {
					t.Error("a host counts as down before it has had time to respond")
				}

				l.pass(health.RecoverAfter)
				var down []string
				found := l.problems(hosts[0])
				for _, p := range found {
					if p.Kind == health.KindNode && strings.Contains(p.Remedy, "lsnode recover") {
						down = append(down, p.Node)
					}
				}
				wantRemedy := "start " + strings.Join(missing, " and ") + ", or repair the network"
				if !slices.Equal(down, missing) || found[0].Remedy != wantRemedy || !strings.Contains(found[0].Message, "no majority is left") {
					t.Errorf("the problems are %+v, want the lack of a majority, and %v as down", found, missing)
				}
				if slices.ContainsFunc(found, func(p api.Finding) bool { return p.Kind == health.KindUnknown }) {
					t.Errorf("the problems are %+v, although every running host responds", found)
				}
				l.repair()
				l.checkHealthPasses() // a commit that only the crashed primary had may be in quarantine
			})
		})
	}
}

func TestReadinessSaysThatADatabasesPathIsADirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	testenv.Must(t, os.Mkdir(path, 0o700))
	n := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}})
	n.waitFor("the cause", func() bool {
		response := n.get("/readyz")
		return strings.Contains(response, path) && strings.Contains(response, "it is a directory")
	})
}
