package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestMain lets the benchmarks launch the test binary as an application.
func TestMain(m *testing.M) {
	if os.Getenv(app.EnvName) != "" {
		main()
	}
	os.Exit(m.Run())
}

// TestEveryPartRuns runs each benchmark with -quick and the pinned Litestream. Missed aims do not count.
func TestEveryPartRuns(t *testing.T) {
	if !testenv.Long() {
		t.Skip("runs every benchmark: LSNODE_LONG=1 runs it")
	}
	t.Chdir("../..")
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			dir := testenv.PublicDir(t)
			out := filepath.Join(dir, "bench.json")
			s, err := parseSettings([]string{"-quick", "-parts", p.name, "-dir", dir, "-json", out})
			testenv.Must(t, err)
			testenv.Must(t, run(t.Context(), s))
			var r report
			testenv.Must(t, json.Unmarshal([]byte(read(out)), &r))
			checkSkips(t, r.Skipped)
			if len(r.Figures) == 0 {
				t.Error("the part reported no figure")
			}
		})
	}
}

// optional lists the reasons for skips that -quick and the absence of optional programs explain.
var optional = []string{"-databases is lower", "-followers is lower", "-mb is lower", "pass -rqlited", "pass -against", "with perf"}

// checkSkips fails the test for each unexplained skip. It then reports a missing prerequisite to [testenv.Missing].
func checkSkips(t *testing.T, skipped []skip) {
	t.Helper()
	missing := map[testenv.Need]string{}
	for _, s := range skipped {
		mentions := func(text string) bool { return strings.Contains(s.Reason, text) }
		switch {
		case slices.ContainsFunc(optional, mentions):
		case mentions("is not installed"), mentions("with the tag"):
			missing[testenv.Tools] = s.Reason
		case mentions("netns"), mentions("network namespaces"), mentions("need root"):
			missing[testenv.Root] = s.Reason
		case mentions("loop devices"):
			missing[testenv.Loop] = s.Reason
		case s.Reason == testcluster.SlowDiskMissing():
			missing[testenv.Fuse] = s.Reason
		default:
			t.Errorf("unexplained skip of %q: %s", s.What, s.Reason)
		}
	}
	for need, reason := range missing {
		testenv.Missing(t, need, "%s", reason)
	}
}
