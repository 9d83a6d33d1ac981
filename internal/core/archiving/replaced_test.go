package archiving

import (
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// A host may join directly after its cluster has taken the archive back.
func TestReplacementEndsAsSoonAsTheArchiveIsTakenBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := newTestNode(t, testURL)
		recovered := termRecord(9, rivalAddress)
		recovered.Term.Began, recovered.Term.Node = 8, "stranger"
		n.record(recovered)
		if n.a.CheckReplacement(n.ctx) == nil {
			t.Fatal("the replacement is not found")
		}
		n.record(termRecord(5, ownAddress))
		if r := n.a.CheckReplacement(n.ctx); r != nil {
			t.Errorf("the node still reports %+v", *r)
		}
	})
}
