package voterlog

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestUploadThatKeepsFailingShowsNoProgress(t *testing.T) {
	b := newFixture(t)
	var steps atomic.Int64
	b.builder.cfg.OnProgress = func(string) { steps.Add(1) }
	works := b.builder.cfg.Put
	fails := func(_ context.Context, _ string, body store.Body) error {
		_, _ = io.CopyN(io.Discard, io.NewSectionReader(body, 0, body.Size()), 1000) // the upload fails anyway
		return errClosed
	}
	b.commit(20)
	testenv.Must(t, b.log.Sync(t.Context()))
	for i, attempt := range []struct {
		put      func(context.Context, string, store.Body) error
		advances bool
	}{{fails, true}, {fails, false}, {works, true}} {
		b.builder.cfg.Put = attempt.put
		err := b.builder.Prepare(t.Context(), t.Context(), "app", archivevoter.Tail{})
		if advanced := steps.Swap(0) > 0; advanced != attempt.advances {
			t.Errorf("attempt %d ended with %v, and advanced is %t", i, err, advanced)
		}
	}
}
