package testcluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The guard kills every SQL worker while the primary's lease runs out. New requests must wait until that is over.
func TestSQLReadsWhileLeaseRunsOut(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for a lease to expire")
	w := newWorld(t, 2*time.Minute, testcluster.Options{Size: 3})
	testenv.Must(t, w.Start(w.ctx))
	primary := w.primary()
	for _, n := range w.Nodes {
		if n != primary {
			testenv.Must(t, n.Stop())
			defer func() { testenv.Must(t, n.Cont()) }()
		}
	}
	var failures []string
	for leased := true; leased; {
		if got := (&sqlStream{w: w}).run(primary, "SELECT count(*) FROM sqlite_schema"); got != done {
			failures = append(failures, got)
		}
		status, err := primary.Status(w.ctx)
		testenv.Must(t, err)
		leased = testcluster.IsPrimary(status)
	}
	// The guard and the node can each interrupt one running read. Neither is a crash that the query may have caused.
	blamesQuery := slices.ContainsFunc(failures, func(text string) bool { return strings.Contains(text, "memory") })
	if len(failures) > 2 || blamesQuery {
		t.Errorf("%d reads failed: %q", len(failures), failures)
	}
}
