package archiving

import (
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRecoveryRemembersUnreadableDestinations(t *testing.T) {
	recovery := func(hasFile bool, faults [2]error, want [2]bool) func(*testing.T, *testNode) {
		return func(t *testing.T, n *testNode) {
			for _, fault := range faults {
				key := n.backUpContent(twinPages("paid"))
				n.store().Inject(store.Fault{Kind: store.KindGet, Key: key, Err: fault})
				slices.Reverse(n.a.destinations) // the helpers use the first destination
			}
			if hasFile {
				n.occupyPath(twinPages("paid"))
			}
			testenv.Must(t, n.bootstrap())
			n.restart()
			for i, dest := range n.a.destinations {
				node := &archiverNode{archives: n.a, dest: dest, reports: n.a.reports()}
				report := node.Report("app")
				if report.Unreadable != want[i] {
					t.Errorf("%s: Unreadable = %t, want %t", dest.url, report.Unreadable, want[i])
				}
				if node.Report("other").Unreadable {
					t.Errorf("%s: another database counts as unreadable", dest.url)
				}
				testenv.Must(t, node.Tell(n.ctx, "app", report))
				if node.Report("app").Unreadable { // the test's cluster discards reports
					t.Errorf("%s: the marker remains after the cluster has accepted the report", dest.url)
				}
			}
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"an intact archive":         recovery(true, [2]error{}, [2]bool{}),
		"an outage":                 recovery(false, [2]error{errOutage}, [2]bool{}),
		"a download finds damage":   recovery(false, [2]error{store.ErrDamaged}, [2]bool{true, false}),
		"a comparison finds damage": recovery(true, [2]error{store.ErrDamaged}, [2]bool{true, false}),
		"only the file is readable": recovery(true, [2]error{store.ErrDamaged, store.ErrOffline}, [2]bool{true, true}),
	}, testURL, secondURL)
}
