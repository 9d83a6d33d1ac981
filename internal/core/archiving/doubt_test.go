package archiving

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDoubtfulArchiveIsRefused(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a rival that does not respond to a ping": func(t *testing.T, n *testNode) {
			n.record(unrelatedRecord())
			n.startRival()
			n.onCall = func(string) (any, error) { return nil, errors.New("timeout") }
			n.wantRefusal("is running at "+rivalAddress, n.lead().claim)
		},
		"a missing file and another cluster's archive": func(t *testing.T, n *testNode) {
			n.record(owner.Owner{Cluster: "other"})
			d, err := n.catalog.Get("app")
			testenv.Must(t, err)
			if n.a.RestoreMissing(n.ctx, 5, d) == nil {
				t.Error("the other cluster's archive counts as evidence that there is no backup")
			}
		},
	}, testURL)
}
