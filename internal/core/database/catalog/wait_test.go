package catalog

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPendingScanIsLinear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var scan pendingScan
		var names []string
		for i := range 500 {
			names = append(names, fmt.Sprint(i))
		}
		open, lists, checks := map[string]bool{}, 0, 0
		done := func() bool {
			return scan.done(func() []string { lists++; return slices.Clone(names) },
				func(name string) bool { checks++; return !open[name] })
		}
		for _, name := range names {
			if done() {
				t.Fatalf("done before %s is open", name)
			}
			open[name] = true
		}
		if lists != 1 || checks > 2*len(names) {
			t.Errorf("%d listings and %d checks for %d databases", lists, checks, len(names))
		}
		if names = append(names, "new"); done() {
			t.Error("a new database was missed")
		}
		names = names[:len(names)-1]
		if time.Sleep(recheckInterval); !done() {
			t.Error("a removed database is still pending")
		}
	})
}

func TestWaitingRequestsShareOneListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var scan pendingScan
		list, pending := func() []string { return []string{"a"} }, func(string) bool { return true }
		scan.done(list, pending)
		time.Sleep(recheckInterval)
		scan.done(func() []string {
			scan.done(func() []string { t.Error("a second request lists the databases too"); return list() }, pending)
			return list()
		}, pending)
	})
}
