package restore

import (
	"context"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// maxReadAhead limits how many folders a readAhead reads concurrently.
const maxReadAhead = 16

// readAhead reads the older folders of a chain before their children's manifests name them. A host without a persistent
// disk recovers at every start, and each recovery adds a folder, which would cost two more round trips.
//
// A folder may turn out to be unnecessary, so only a run of recoveries is read ahead, and the rest of a chain that already
// has maxReadAhead folders. Other archives see no extra request.
type readAhead struct {
	source  *Source
	epochs  []walstream.Epoch // that have a folder, ascending
	reads   map[walstream.Epoch]func() (*Folder, error)
	running sync.WaitGroup
	calls   int // of folder
}

// folder is like [Source.Folder]. Finally, the caller must cancel ctx and wait for r.running.
func (r *readAhead) folder(ctx context.Context, epoch walstream.Epoch) (*Folder, error) {
	r.calls++
	if read := r.reads[epoch]; read != nil {
		return read()
	}
	r.reads = map[walstream.Epoch]func() (*Folder, error){}
	for i := slices.Index(r.epochs, epoch); i > 0 && len(r.reads) < maxReadAhead; i-- {
		older := r.epochs[i-1]
		if r.calls < maxReadAhead && layout.SameSeries(older, r.epochs[i]) {
			break
		}
		r.reads[older] = r.start(ctx, older)
	}
	return r.source.Folder(ctx, epoch)
}

// start reads a folder in the background, and returns a function that waits for the result. That function waits on a
// channel, because a wait for a lock would stop virtual time.
func (r *readAhead) start(ctx context.Context, epoch walstream.Epoch) func() (*Folder, error) {
	var f *Folder
	var err error
	done := make(chan struct{})
	r.running.Go(func() {
		defer close(done)
		f, err = r.source.Folder(ctx, epoch)
	})
	return func() (*Folder, error) {
		<-done
		return f, err
	}
}
