package node

import (
	"testing"

	"github.com/lsnode/lsnode/node/internal/replication/role"
)

func TestFirstWrite(t *testing.T) {
	f := role.NewFirstWrite()
	select {
	case <-f.Came:
		t.Fatal("nothing was written yet")
	default:
	}
	f.Wrote()
	first := f.At
	f.Wrote()
	<-f.Came
	if f.At != first {
		t.Error("the second write is taken for the first")
	}
}
