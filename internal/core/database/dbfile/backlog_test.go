package dbfile

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

func TestRepeatedTransferIsNoProgress(t *testing.T) {
	p := NewProgress()
	progresses := func(done int64) bool {
		before := p.steps
		p.SetCopied(api.Progress{Done: done, Total: 9, Unit: "pages"})
		return p.steps != before
	}
	if !progresses(5) || progresses(1) || progresses(5) || !progresses(6) {
		t.Error("progress is not the same as a new maximum")
	}
	lacking := walstream.Position{Epoch: 1, TXID: 1}
	p.ObservePrimary(lacking, time.Now())
	p.SetState(api.StateCatchingUp, nil)
	p.SetState(api.StateStreaming, nil)
	if progresses(6) {
		t.Error("the repetition is progress after the replica has been streaming")
	}
	p.SetVisible(lacking)
	if !progresses(1) {
		t.Error("the next transfer makes no progress")
	}
	p.SetState(api.StateStreaming, nil)
	if !progresses(1) {
		t.Error("the next repair of a current replica makes no progress")
	}
}

// This database has no log and no file, so any access to them would panic.
func TestCurrentReplicaIsCheckedInMemory(t *testing.T) {
	d, now := &Database{Progress: NewProgress()}, time.Now()
	d.Progress.SetState(api.StateStreaming, nil)
	d.Progress.ObservePrimary(walstream.Position{}, now)
	behind := true
	if allocations := testing.AllocsPerRun(100, func() { _, behind = d.Backlog(now) }); behind || allocations > 0 {
		t.Errorf("behind: %v, with %v allocations", behind, allocations)
	}
	if b, behind := d.Backlog(now.Add(time.Minute)); !behind || !b.Unconfirmed {
		t.Errorf("without heartbeats: %+v, behind: %v", b, behind)
	}
}
