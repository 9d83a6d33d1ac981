package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbfile/longread"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Snapshot starts a snapshot at a known position: between two captured transactions on the primary, and
// between two applied ones on a follower.
func (d *Database) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	d.content.Lock()
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return nil, fmt.Errorf("snapshot %s: %w", d.Name, pull.ErrUnknownDatabase)
	}
	if d.capture != nil {
		s, at, table, err := d.capture.Snapshot(ctx)
		if err != nil {
			return nil, err
		}
		y := newYieldingSnapshot(d.File, s)
		return &pull.Snapshot{
			Position: at, Time: d.History.Now(), PageSize: s.PageSize(), PageCount: s.PageCount(),
			Sums: table, ReadPages: y.ReadPages, Close: d.pinOpen(y),
		}, nil
	}
	at := d.replica.Applied()
	if !d.replica.Fenced() || at.IsZero() || d.Table.Checksum() != at.Checksum {
		return nil, fmt.Errorf("snapshot %s: %w", d.Name, ErrUnsettled)
	}
	s, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return nil, err
	}
	return &pull.Snapshot{
		Position: at, Time: d.History.Now(), PageSize: s.PageSize(), PageCount: s.PageCount(),
		Sums: d.Table.Clone(), ReadPages: s.ReadPages, Close: d.pinOpen(s),
	}, nil
}

// StartLongRead starts a snapshot for an upload. The caller must close it.
func (d *Database) StartLongRead(ctx context.Context) (*longread.Read, error) {
	s, err := d.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return d.longReads.Start(ctx, longread.Source{Name: d.Name, Path: d.Path, Dir: d.Dir,
		Snapshot: s, File: d.File, Table: d.Table, Flush: d.Capture.flush, View: d.View})
}

// View opens a snapshot of the database without blocking writers or replication. In return, the snapshot may be
// slightly out of date. The caller must close it with the returned function.
func (d *Database) View(ctx context.Context) (*sqlitedb.Snapshot, func() error, error) {
	file, ok := d.borrow()
	if !ok {
		return nil, nil, fmt.Errorf("read %s: %w", d.Name, pull.ErrUnknownDatabase)
	}
	s, err := file.RecentSnapshot(ctx)
	if err != nil {
		d.borrowers.Done()
		return nil, nil, err
	}
	return s, func() error {
		defer d.borrowers.Done()
		return s.Close()
	}, nil
}

// borrow keeps an open database open until d.borrowers.Done is called. It returns false if the database is closed.
func (d *Database) borrow() (*sqlitedb.DB, bool) {
	d.content.Lock()
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return nil, false
	}
	d.borrowers.Add(1)
	return d.File, true
}

// CloneTo makes file a reflink copy of the main database file, if the file system supports that. The WAL's
// content is not included.
func (d *Database) CloneTo(file *os.File) error {
	d.content.Lock()
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return pull.ErrUnknownDatabase
	}
	return unix.IoctlFileClone(int(file.Fd()), int(d.File.Main().Fd()))
}

// pinOpen keeps the database open until the returned function closes the snapshot. The caller holds
// d.content.
func (d *Database) pinOpen(s io.Closer) (release func() error) {
	d.borrowers.Add(1)
	return func() error {
		defer d.borrowers.Done()
		return s.Close()
	}
}

// ErrUnsettled indicates that the local replica is not currently known to match a log position.
var ErrUnsettled = errors.New("this node's replica is not in a consistent state yet")

// Sums returns the database's position and the combined checksum of all entries in its checksum table.
func (d *Database) Sums(ctx context.Context) (at, sum string, err error) {
	s, err := d.Snapshot(ctx)
	if err != nil {
		return "", "", err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	all := walstream.ChecksumFlag
	part := make([]walstream.Checksum, 4096)
	for next := uint32(1); ; {
		count := s.Sums.Entries(next, part)
		if count == 0 {
			break
		}
		for _, one := range part[:count] {
			if one != 0 {
				all = all.XOR(one)
			}
		}
		next += uint32(count)
	}
	return s.Position.String(), all.String(), nil
}
