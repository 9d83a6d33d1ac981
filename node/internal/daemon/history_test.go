package daemon

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/replication/role"
)

func TestFirstWrite(t *testing.T) {
	f := role.NewFirstWrite()
	select {
	case <-f.Captured:
		t.Fatal("nothing was written yet")
	default:
	}
	f.Record()
	first := f.At
	f.Record()
	<-f.Captured
	if f.At != first {
		t.Error("the second write is taken for the first")
	}
}
