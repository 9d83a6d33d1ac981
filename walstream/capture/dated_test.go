package capture_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

func TestOnlyPromptlyReadCommitsAreDated(t *testing.T) {
	restart := func(w *fixture, change func(*capture.Config)) {
		testenv.Must(w.t, w.c.Close())
		w.commit()
		w.newCapture(change)
	}
	for name, c := range map[string]struct {
		ship func(*fixture)
		want bool
	}{
		"read immediately": {func(w *fixture) { w.commit(); w.flush() }, true},
		"read late":        {func(w *fixture) { w.commit(); time.Sleep(time.Minute); w.flush() }, false},
		"found in the WAL": {func(w *fixture) { restart(w, nil); testenv.Must(w.t, w.c.Resume(w.t.Context())) }, false},
		"found just after the fence was lifted": {func(w *fixture) {
			restart(w, func(c *capture.Config) { c.CaughtUp = time.Now() })
			testenv.Must(w.t, w.c.Resume(w.t.Context()))
		}, true},
		"found by page checksum": {func(w *fixture) {
			restart(w, func(c *capture.Config) { c.CaughtUp = time.Now() })
			_, err := w.c.Rebase(w.t.Context())
			testenv.Must(w.t, err)
		}, false},
		"rejected by the sink for a while": {func(w *fixture) {
			w.commit()
			record := w.oracle.fail
			w.oracle.fail = func(*walstream.Txn) error { return errors.New("the disk is full") }
			for range 10 {
				_, _ = w.c.Flush(w.t.Context()) // it fails
				time.Sleep(time.Second)
			}
			w.oracle.fail = record
			w.flush()
		}, false},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w := newSteppedFixture(t)
			var dated []bool
			w.oracle.fail = func(txn *walstream.Txn) error { dated = append(dated, txn.Dated); return nil }
			c.ship(w)
			w.commit()
			w.flush()
			if len(dated) != 2 || dated[0] != c.want || !dated[1] {
				t.Errorf("the commit and the next one are dated: %v, want [%t true]", dated, c.want)
			}
		})
	}
}
