package archiving

import (
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Without conditional writes, a rival's claim can overwrite the record at any time.
func TestEveryDeletionRereadsTheOwner(t *testing.T) {
	deletes := func(want bool, change func(*testNode)) func(*testing.T, *testNode) {
		return func(t *testing.T, n *testNode) {
			st, err := n.lead().dest().deletableStore(n.ctx)
			testenv.Must(t, err)
			testenv.Must(t, st.Put(n.ctx, "expired", store.Bytes(nil), nil))
			change(n)
			err = st.Delete(n.ctx, "expired")
			if gone := !slices.Contains(n.store().Keys(), "expired"); gone != want || (err == nil) != want {
				t.Errorf("deleted: %v, error: %v", gone, err)
			}
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the owner":       deletes(true, func(*testNode) {}),
		"another cluster": deletes(false, func(n *testNode) { n.record(owner.Owner{Cluster: "other"}) }),
		"a later term":    deletes(false, func(n *testNode) { n.record(termRecord(6, ownAddress)) }),
		"a recovery": deletes(false, func(n *testNode) {
			o := n.owner()
			o.Recovered = 3
			n.record(o)
		}),
		"a failed request":     deletes(false, func(n *testNode) { n.store().Inject(store.Fault{Kind: store.KindDelete, Err: errOutage}) }),
		"no record":            deletes(false, func(n *testNode) { testenv.Must(n.t, n.store().Delete(n.ctx, layout.ClusterKey)) }),
		"an unreadable record": deletes(false, func(n *testNode) { n.store().Inject(store.Fault{Kind: store.KindGet, Err: errOutage}) }),
	}, testURL+"?conditional-writes=false")
}

func TestOnlyTheOwnerDeletesFromAFullStore(t *testing.T) {
	may := func(want bool, o owner.Owner) func(*testing.T, *testNode) {
		return func(t *testing.T, n *testNode) {
			n.record(o)
			n.store().Inject(store.Fault{Kind: store.KindPut, Err: errOutage})
			if _, err := n.lead().dest().deletableStore(n.ctx); (err == nil) != want {
				t.Errorf("got error %v", err)
			}
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the owner":       may(true, termRecord(4, ownAddress)),
		"another cluster": may(false, owner.Owner{Cluster: "other"}),
		"a later term":    may(false, termRecord(6, ownAddress)),
	}, testURL)
}
