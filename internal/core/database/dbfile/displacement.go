package dbfile

// If a single voter's file is replaced, the same term continues with the new file, and flushes and syncs succeed again.
// They prove nothing about commits to the old file. This file keeps the evidence that tells which callers may have made
// such a commit.

import (
	"fmt"
	"iter"
	"os"
	"sync"
	"time"
)

// displacement describes the files that a single voter's database has lost in this run. It is safe for concurrent use.
type displacement struct {
	mu      sync.Mutex
	wal     *os.File  // the lost file's WAL while applications may write to it, or nil
	written time.Time // the last known modification of such a WAL
	pending bool      // the database has not been reopened since
}

// lastWrite returns the file time of the last commit that may have gone to a lost file.
func (p *displacement) lastWrite() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastWriteLocked()
}

func (p *displacement) lastWriteLocked() time.Time {
	if at := modTime(p.wal); at.After(p.written) {
		return at
	}
	return p.written
}

// noteWrite records a commit at the given file time.
func (p *displacement) noteWrite(at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.After(p.written) {
		p.written = at
	}
}

// unwatch closes the WAL, and disregards its modifications since the last call of noteWrite.
func (p *displacement) unwatch() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unwatchLocked()
}

func (p *displacement) unwatchLocked() {
	if p.wal != nil {
		_ = p.wal.Close() // nothing was written
		p.wal = nil
	}
}

// modTime returns when an open file was last modified, or the zero time if f is nil or closed.
func modTime(f *os.File) time.Time {
	if info, err := f.Stat(); err == nil {
		return info.ModTime()
	}
	return time.Time{}
}

// NoteDisplaced records that a single voter gives up the open files, because they were removed, replaced or overwritten.
// Call it before the capture ends, and [Database.EndDisplacement] before the next one starts.
func (d *Database) NoteDisplaced() {
	p := &d.displacement
	// The WAL has no locks that a second descriptor could disturb.
	wal, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", d.File.Wal().Fd()))
	if err != nil {
		d.Logger.Warn("cannot watch for commits to the replaced file", "database", d.Name, "error", err)
	}
	p.noteWrite(modTime(d.File.Wal()))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.written = p.lastWriteLocked()
	p.unwatchLocked()
	p.wal, p.pending = wal, true
	d.displaced.Store(d.Name, p)
}

// EndDisplacement is called once no connection can write to a lost file. If the database has lost one, syncs then confirm
// only the commits that start after this call.
func (d *Database) EndDisplacement() {
	p := &d.displacement
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pending {
		p.written, p.pending = p.lastWriteLocked(), false
		p.unwatchLocked()
		d.Handover.ClosedAt.Store(Clock())
	}
}

// DisplacedWrites iterates over the databases that have lost a file in this run, with the file time of the last commit
// that may have gone to that file.
func (s *Shared) DisplacedWrites() iter.Seq2[string, time.Time] {
	return func(yield func(string, time.Time) bool) {
		s.displaced.Range(func(name, p any) bool { return yield(name.(string), p.(*displacement).lastWrite()) })
	}
}
