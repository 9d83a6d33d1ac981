package certs

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// failedOften returns a record whose backoff is a day, and whose authority has requested the given wait.
func failedOften(retryAfter time.Duration) state.HTTPS {
	h := record("a", "")
	h.Orders.Attempts = 20
	return withFailure(h, h.Names, failure{reason: "failed", retryAfter: retryAfter}, issued)
}

func TestSameNamesEndOnlyTheBackoff(t *testing.T) {
	same, limited, unknown := Flags{Names: []string{"a"}}, failedOften(time.Hour), failedOften(0)
	unknown.Orders.Earliest = time.Time{}
	for name, c := range map[string]struct {
		record state.HTTPS
		wait   time.Duration
	}{
		"the same names":            {withFlags(failedOften(0), same), 0},
		"a short Retry-After":       {withFlags(limited, same), time.Hour},
		"a long Retry-After":        {withFlags(failedOften(30*time.Hour), same), 30 * time.Hour},
		"a wait of an older binary": {withFlags(unknown, same), day},
		"off and on":                {withFlags(withFlags(limited, Flags{Names: []string{"off"}}), same), time.Hour},
		"the same authority":        {withFlags(limited, Flags{Directory: testDirectory}), day},
		"a rotation":                {withToken(limited, "second"), time.Hour},
		"other names":               {withFlags(limited, Flags{Names: []string{"b"}}), 0},
		"another authority":         {withFlags(limited, Flags{Directory: "other"}), 0},
	} {
		if got := max(c.record.Orders.Next.Sub(issued), 0); got != c.wait {
			t.Errorf("%s: the wait is %v, want %v", name, got, c.wait)
		}
	}
}

func TestRunningFollowerServesARetryOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := &localCluster{state: &state.State{HTTPS: failedOften(0)}}, t.TempDir()
		s := c.site(dir, Flags{}, false)
		go func() { _ = s.Run(t.Context()) }() // it returns no error
		expectWait := func(want time.Duration) {
			t.Helper()
			time.Sleep(time.Minute)
			if got := c.State().HTTPS.Orders.Next.Sub(issued); got != want {
				t.Fatalf("the wait is %v, want %v", got, want)
			}
		}
		expectWait(day)
		retry, _ := PendingRetry(dir)
		testenv.Must(t, os.WriteFile(retry.Path, nil, 0o600))
		expectWait(0)
		again := failedOften(0)
		again.Revision = c.State().HTTPS.Revision
		testenv.Must(t, s.propose(t.Context(), again))
		expectWait(day)
	})
}
