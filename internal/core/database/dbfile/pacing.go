package dbfile

// This file decides when a background read yields a slow disk to the application; package diskpace does the yielding.
//
// Nothing depends on a periodic snapshot, so it always yields. A first scan, a first snapshot or the seeding of a node
// delays the protection of the data, and may pin the WAL. Those reads yield only while applications commit, and so does
// a snapshot that an operator waits for. A rescan never yields, because it interrupts existing backups and replication.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile/longread"
	"github.com/lsnode/lsnode/internal/sys/diskpace"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	maxPacedWAL = 48 << 20
	// minPacedSpace is the free space that lets the WAL reach maxPacedWAL, with room for the same commits in the log.
	minPacedSpace = 4 * maxPacedWAL
	// longWait is the time after which a client may be waiting for a background read.
	longWait        = 2 * time.Second
	scanLogInterval = 5 * time.Second
)

// Pacing holds the node's facts that decide whether background reads yield. With the zero value, they never do.
type Pacing struct {
	// Allowed reports whether the node is a primary for whose reads no election, switchover, start or stop waits.
	Allowed func() bool

	committed, hurried atomic.Int64 // [Clock] times
	waiting            atomic.Int64 // clients that have waited for longWait
	requested          atomic.Int64 // clients that wait for a snapshot
}

// Hurry reports that a request has failed because a background read may be unfinished.
func (p *Pacing) Hurry() { p.hurried.Store(Clock()) }

// Waiting reports that a client waits for replication or for the archive, until done is called.
func (p *Pacing) Waiting() (done func()) {
	timer := time.AfterFunc(longWait, func() { p.waiting.Add(1) })
	return func() {
		if !timer.Stop() {
			p.waiting.Add(-1)
		}
	}
}

// Requested reports that a client waits for a snapshot, until done is called. That affects the snapshots of all
// databases, because the requested one may be queued behind them.
func (p *Pacing) Requested() (done func()) {
	p.requested.Add(1)
	return func() { p.requested.Add(-1) }
}

// pacesRescan reports whether the scan with which capture resumes after the record last may yield. That requires a
// database that was just adopted. With other voters, a failover would lose the commits that are made during the scan.
func pacesRescan(sole bool, last walstream.Header) bool {
	return sole && last.Kind == walstream.KindBase
}

func recently(at *atomic.Int64) bool {
	return at.Load() != 0 && time.Duration(Clock()-at.Load()) < ActivityWindow
}

// ReadKind is the purpose of a background read.
type ReadKind int

// The kinds of background reads.
const (
	PeriodicRead ReadKind = iota // a snapshot of a database that is already archived
	CopyRead                     // a first snapshot, or the pages for another node
	scanRead                     // the comparison that precedes capture
)

// readFacts is the input of [readFacts.urgent].
type readFacts struct {
	kind             ReadKind
	allowed, hurried bool // see [Pacing]
	requested        bool // a client waits for a snapshot
	committing       bool // applications have committed recently
	checkpointWaits  bool // a checkpoint holds the write lock, and may be waiting for the read
	wal, free        int64
}

// urgent reports whether the read must run at full speed.
func (f readFacts) urgent() bool {
	if !f.allowed || f.kind == PeriodicRead {
		return !f.allowed || f.requested && !f.committing
	}
	return f.hurried || !f.committing || f.checkpointWaits || f.wal > maxPacedWAL || f.free < minPacedSpace
}

// Pacer paces the background reads of one open database. The caller must keep the database open.
type Pacer struct {
	node      *Shared
	name      string
	file      *sqlitedb.DB
	longReads *longread.Group
}

func (r *Pacer) observe(kind ReadKind) readFacts {
	p := &r.node.Pacing
	wal, err := r.file.Wal().Stat()
	if err != nil || p.Allowed == nil || !p.Allowed() || r.longReads.Closing() {
		return readFacts{}
	}
	held := func(lock int64) bool { _, held, _ := sqlitefile.Holder(r.file.Shm(), lock); return held }
	f := readFacts{kind: kind, allowed: true, hurried: recently(&p.hurried) || p.waiting.Load() > 0, committing: recently(&p.committed),
		checkpointWaits: held(sqlitefile.LockCheckpoint) && held(sqlitefile.LockWrite), wal: wal.Size(), requested: p.requested.Load() > 0}
	if kind == scanRead { // Its own writers count, because they may be waiting while those of other databases commit.
		f.committing = f.wal > 0 && time.Since(wal.ModTime()).Abs() < ActivityWindow
	}
	f.free, _ = space.Free(r.file.Wal().Name())
	return f
}

// Pace prepares a read of [diskpace.Window] bytes, starting at a page. It may wait for a closing database, so the caller
// must not hold a [Database.Snapshot] or [Database.View].
func (d *Database) Pace(ctx context.Context, kind ReadKind, first uint32) {
	if _, ok := d.borrow(); ok {
		defer d.borrowers.Done()
		d.Pacer.load(ctx, kind, first)
	}
}

func (r *Pacer) load(ctx context.Context, kind ReadKind, first uint32) {
	diskpace.Load(ctx, r.file.Main(), int64(first-1)*int64(r.file.PageSize()), func() bool { return r.observe(kind).urgent() })
}

// Sequential returns a function to call before each read of a snapshot that keeps the database open. It paces consecutive
// reads only, because the scattered pages of a repair would each load a whole window.
func (r *Pacer) Sequential(ctx context.Context, kind ReadKind) func(first, count uint32) {
	next, loaded := uint32(1), uint32(0) // the pages after the last read, and after the last window
	return func(first, count uint32) {
		if first == next && count > 1 && first+count > loaded {
			r.load(ctx, kind, first)
			loaded = first + diskpace.Window/r.file.PageSize()
		}
		next = first + count
	}
}

// watchScan logs the progress of a long scan of s. Set paced only if applications can write during the scan.
func (r *Pacer) watchScan(ctx context.Context, s *sqlitedb.Snapshot, paced bool) {
	pace, logged := r.Sequential(ctx, scanRead), time.Now()
	mb := func(pages uint32) int64 { return int64(pages) * int64(s.PageSize()) / 1e6 }
	s.BeforeChunk = func(first, count uint32) {
		if time.Since(logged) >= scanLogInterval {
			logged = time.Now()
			r.node.Logger.Info("reading the whole database to compute its page checksums; replication starts afterward",
				"database", r.name, "read_mb", mb(first-1), "total_mb", mb(s.PageCount()))
		}
		if paced {
			pace(first, count)
		}
	}
}
