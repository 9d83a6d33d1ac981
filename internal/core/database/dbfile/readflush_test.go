package dbfile

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestReadsWaitOnlyOnceForStalledCapture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			takes, flushes atomic.Int64
			full           atomic.Bool
		)
		f := &readFlusher{flush: func(context.Context) error {
			flushes.Add(1)
			time.Sleep(time.Duration(takes.Load())) // like a disk, it ignores the context
			if full.Load() {
				return syscall.ENOSPC
			}
			return nil
		}}
		const usual = 50 * time.Millisecond
		for _, step := range []struct {
			name               string
			after, takes, want time.Duration
			full               bool
			flushes            int64
		}{
			{name: "healthy", takes: usual, want: usual, flushes: 1},
			{name: "start of a stall", takes: time.Minute, want: readPatience, flushes: 1},
			{name: "during the stall", after: 30 * time.Second, want: stalledPatience},
			{name: "first read after the stall", after: time.Hour, takes: usual, want: usual, flushes: 1},
			{name: "full disk", full: true, takes: usual, want: usual, flushes: 1},
			{name: "still full", full: true, takes: usual, want: stalledPatience},
			{name: "space again", after: readPatience, takes: usual, want: usual, flushes: 1},
		} {
			time.Sleep(step.after)
			takes.Store(int64(step.takes))
			full.Store(step.full)
			began := time.Now()
			f.await(t.Context())
			if took, n := time.Since(began), flushes.Swap(0); took != step.want || n != step.flushes {
				t.Errorf("%s: waited %v for %d flushes, want %v and %d", step.name, took, n, step.want, step.flushes)
			}
		}
	})
}

func TestCatchUpShipsTheCommitsThatReadersSee(t *testing.T) {
	w := newLoggedWAL(t)
	w.Capture.CatchUp(t.Context()) // without a capture
	c := w.attachCapture()
	for range 2 {
		before := c.Position()
		if w.Capture.Behind() {
			t.Error("capture is behind without a new commit")
		}
		w.exec("INSERT INTO t VALUES(4)")
		w.Capture.CatchUp(t.Context())
		testenv.Eventually(t, "the commit is shipped", func() bool { return c.Position().TXID == before.TXID+1 })
	}
}
