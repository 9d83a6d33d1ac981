package dbfile

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
)

// Close holds the content mutex while it waits for a long read, so that read must get by without the mutex.
func TestLongReadFlushesWhileCloseWaits(t *testing.T) {
	d, flushed := &Database{}, make(chan struct{})
	d.content.Lock()
	defer d.content.Unlock()
	go func() {
		defer close(flushed)
		if err := d.Capture.flush(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	dbtest.Within(t, flushed, "the flush")
}
