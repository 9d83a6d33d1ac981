package dbfile

// A node keeps a database in its data directory or in --db-dir while no --db names it. The application may not look for it
// there, and create its own file at the usual path. When the operator then names that path, the former file is still
// the database. This file tracks that state, and package database moves the content.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Move tracks a database's move from a former path to its present one. Only the role that drives the database may call
// its methods, except for [Move.From].
type Move struct {
	d      *Database
	former atomic.Pointer[FormerFile] // nil unless a move is pending
}

// FormerFile describes the file at which a database was before this run.
type FormerFile struct {
	Path string
	// Keep makes the move copy the file without fencing or removing it, because it may belong to another node.
	Keep bool
	// Forget durably drops the node's reference to a kept file, which is outdated after the move. Keep requires it.
	Forget func() error
}

// marker returns the path of the empty file that exists while the state record may describe an unfinished copy.
func (m *Move) marker() string { return filepath.Join(m.d.Dir, "moving") }

// NoteFormer starts a move, if the given file is the one that this node has replicated last. An older version may have
// left an outdated file at that path. Call it before any role uses the database.
func (m *Move) NoteFormer(f FormerFile) {
	d := m.d
	former, err := os.Stat(f.Path)
	if err != nil || !d.History.exists() {
		return
	}
	if current, err := os.Stat(d.Path); err == nil && os.SameFile(former, current) {
		return
	}
	record, _ := apply.Recorded(d.AppliedPath(), f.Path) // opening the database reports an unreadable record
	if record.Mine || leadsToFile(m.marker()) {
		m.former.Store(&f)
	}
}

// From returns the path of the file that is still the database, or "" if no move is pending. Until the move has ended,
// a file at the new path is neither opened nor fenced.
func (m *Move) From() string {
	if f := m.former.Load(); f != nil {
		return f.Path
	}
	return ""
}

// FrozenFormer is the former file of a pending move, with its write lock held.
type FrozenFormer struct {
	*sqlitedb.Frozen
	file Pinned
}

// Freeze takes the write lock of the former file. It returns nil if the operator has removed that file, which ends the move.
func (m *Move) Freeze(ctx context.Context) (*FrozenFormer, error) {
	at := Location{Path: m.From()}
	if at.Missing() {
		return nil, m.end()
	}
	file := at.Pin()
	frozen, err := m.d.Unadopted.freeze(ctx, at.Path)
	if err != nil {
		return nil, err
	}
	return &FrozenFormer{frozen, file}, nil
}

// Begin records that the state record is about to describe another file than the database.
func (m *Move) Begin() error { return durable.Replace(m.marker(), nil) }

// Finish ends the move once the former file's content is durable at the new path. A crash before the former file is
// removed or forgotten repeats the move.
func (m *Move) Finish(ctx context.Context, former *FrozenFormer) error {
	d, f := m.d, m.former.Load()
	if f.Keep {
		if err := f.Forget(); err != nil {
			return err
		}
		d.Logger.Warn("copied the database to its new path; the former file is outside this node's directories, so it stays "+
			"writable and is no longer replicated; delete it unless another node uses it", "database", d.Name, "from", f.Path,
			"path", d.Path)
		return m.end()
	}
	if err := former.SetMark(ctx, sqlitefile.MarkFenced); err != nil { // an application may have it open
		return err
	}
	if err := former.file.removeMainFirst(); err != nil {
		return err
	}
	d.Logger.Info("moved the database to its new path", "database", d.Name, "from", f.Path, "path", d.Path)
	return m.end()
}

func (m *Move) end() error {
	if err := durable.Remove(m.marker()); err != nil {
		return err
	}
	m.former.Store(nil)
	return nil
}

// OpenToFill opens and fences the file at the new path if its content can be overwritten without a loss, and otherwise returns
// an error that wraps [ErrForeign]. That is the case if the file has no rows, or if known accepts its checksum. Any
// other file stays unchanged.
func (m *Move) OpenToFill(ctx context.Context, known func(walstream.Checksum) bool) error {
	d := m.d
	content, err := d.Unadopted.Inspect(ctx)
	if err == nil && content != NoRows {
		err = m.checkKnown(ctx, known)
	}
	if err == nil {
		err = m.Begin()
	}
	if err == nil {
		err = d.Open(ctx, true)
	}
	if unreadable(err) {
		return ErrForeign
	} else if err != nil {
		return err
	}
	// An application may have committed since the first check.
	if content == NoRows {
		if rowless, err := d.fenceIfRowless(ctx); err != nil || rowless {
			return err
		}
		return ErrForeign
	}
	if err := d.replica.Fence(ctx); err != nil {
		return err
	}
	if sums, err := d.FileSums(ctx); err != nil || known(sums.Checksum()) {
		return err
	}
	_, err = d.replica.Unfence(ctx)
	return errors.Join(ErrForeign, err)
}

// checkKnown returns [ErrForeign] unless known accepts the checksum of the closed file at the new path.
func (m *Move) checkKnown(ctx context.Context, known func(walstream.Checksum) bool) error {
	f, err := m.d.Unadopted.freeze(ctx, m.d.Path)
	if err != nil {
		return err
	}
	sum, _, err := FrozenChecksum(ctx, f)
	if err == nil && !known(sum) {
		err = ErrForeign
	}
	return errors.Join(err, f.Close())
}

// FrozenChecksum returns the checksum and the page count of a locked file.
func FrozenChecksum(ctx context.Context, f *sqlitedb.Frozen) (sum walstream.Checksum, pages uint32, err error) {
	sum = walstream.ChecksumFlag
	pages, err = f.EachPage(ctx, func(no uint32, data []byte) { sum = sum.XOR(pagesum.Page(no, data)) })
	return sum, pages, err
}
