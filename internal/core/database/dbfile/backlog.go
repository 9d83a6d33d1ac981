package dbfile

import (
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/capture"
)

// Transferred records how many units of a transfer to the replica have arrived. Only a new maximum counts as progress,
// because a transfer that keeps failing repeats its first part.
func (p *Progress) Transferred(unit string, done int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if done <= p.furthest[unit] {
		return
	}
	if p.furthest == nil {
		p.furthest = map[string]int64{}
	}
	p.furthest[unit] = done
	p.steps++
}

// Backlog reports whether a follower's replica is behind, and describes it if so. It accesses no file for a replica
// that is current.
func (d *Database) Backlog(now time.Time) (_ health.Backlog, behind bool) {
	p := d.Progress
	p.mu.Lock()
	streaming := p.state == api.StateStreaming
	behind = !streaming || now.Sub(p.Current) > health.BehindAfter
	b := health.Backlog{Name: d.Name, Steps: p.steps, Preparing: !streaming, Unconfirmed: streaming && p.tip.Compare(p.visible) <= 0}
	onDisk, copied := !p.applying.IsZero() || !streaming && p.state != api.StateCatchingUp, p.copied
	p.mu.Unlock()
	if behind && onDisk {
		b.DiskWork = d.estimateSize(copied)
	}
	return b, behind
}

// CaptureBacklog reports whether the primary's WAL has commits that its running capture has not shipped, and describes
// them if so. No follower can notice those.
func (d *Database) CaptureBacklog() (_ health.Backlog, behind bool) {
	c := d.Capture.capture.Load()
	if c == nil || !d.captureLags(c) {
		return health.Backlog{}, false
	}
	b := health.Backlog{Name: d.Name, Steps: uint64(c.Position().TXID), Unconfirmed: true}
	for _, path := range []string{d.Path, d.Path + "-wal"} { // capture may be verifying the file, or reading a large commit
		if info, err := os.Stat(path); err == nil {
			b.DiskWork += info.Size()
		}
	}
	return b, true
}

// captureLags reports whether the WAL ends after the last commit that c has shipped. It does not block.
func (d *Database) captureLags(c *capture.Capture) bool {
	if !d.content.TryLock() { // the holder may be closing the wal-index, or waiting for the capture
		return c.Activity() == capture.Active
	}
	defer d.content.Unlock()
	if d.capture != c {
		return false
	}
	end, ok := d.File.Index().Header() // invalid while a writer commits, which must not count as catching up
	shipped := c.WALPosition()
	return !ok || end.MaxFrame > 0 && (end.MaxFrame != shipped.Frame || end.Salt != shipped.Salt)
}

// estimateSize returns the largest of the database's sizes in a running transfer, in the log and on disk.
func (d *Database) estimateSize(copied api.Progress) int64 {
	const defaultPageSize = 4096
	size := copied.Total
	if copied.Unit == "pages" {
		size *= defaultPageSize
	}
	if h, ok := d.TXLog.LastHeader(d.Name); ok {
		size = max(size, int64(h.PageCount)*int64(h.PageSize))
	}
	if info, err := os.Stat(d.Path); err == nil {
		size = max(size, info.Size())
	}
	return size
}
