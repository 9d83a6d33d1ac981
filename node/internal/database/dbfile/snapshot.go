package dbfile

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Snapshot begins a snapshot at a known position: on the primary between two
// transactions of capture, on a follower between two that are applied.
func (d *Database) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return nil, fmt.Errorf("snapshot %s: %w", d.Name, pull.ErrUnknownDatabase)
	}
	if d.capture != nil {
		s, at, table, err := d.capture.Snapshot(ctx)
		if err != nil {
			return nil, err
		}
		return &pull.Snapshot{
			Position: at, Time: d.Now(), PageSize: s.PageSize(), PageCount: s.PageCount(),
			Sums: table, ReadPages: s.ReadPages, Close: d.lend(s),
		}, nil
	}
	at := d.Replica.Applied()
	if !d.Replica.Fenced() || at.IsZero() || d.Table.Checksum() != at.Checksum {
		return nil, fmt.Errorf("snapshot %s: %w", d.Name, ErrUnsettled)
	}
	s, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return nil, err
	}
	return &pull.Snapshot{
		Position: at, Time: d.Now(), PageSize: s.PageSize(), PageCount: s.PageCount(),
		Sums: d.Table.Clone(), ReadPages: s.ReadPages, Close: d.lend(s),
	}, nil
}

// View begins a snapshot of what readers see now, or saw a moment ago. It holds up neither writers nor what is
// applied. Close it with what is returned besides.
func (d *Database) View(ctx context.Context) (*sqlitedb.Snapshot, func() error, error) {
	d.content.Lock()
	if d.opened == nil {
		d.content.Unlock()
		return nil, nil, fmt.Errorf("look into %s: %w", d.Name, pull.ErrUnknownDatabase)
	}
	d.lent.Add(1) // it stays open until then
	file := d.File
	d.content.Unlock()
	s, err := file.Look(ctx)
	if err != nil {
		d.lent.Done()
		return nil, nil, err
	}
	return s, func() error {
		defer d.lent.Done()
		return s.Close()
	}, nil
}

// CloneTo lets a new file share the blocks of the database's file, where the file system can do that. What is in the
// WAL is not in it.
func (d *Database) CloneTo(file *os.File) error {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return pull.ErrUnknownDatabase
	}
	return unix.IoctlFileClone(int(file.Fd()), int(d.File.Main().Fd()))
}

// lend keeps the database open until the snapshot is closed by what it returns.
// content is held.
func (d *Database) lend(s *sqlitedb.Snapshot) (giveBack func() error) {
	d.lent.Add(1)
	return func() error {
		defer d.lent.Done()
		return s.Close()
	}
}

// ErrUnsettled says that this node's own copy is not known to be whole.
var ErrUnsettled = errors.New("this node's copy is not settled at the moment")

// Sums adds up the checksums of all pages, and says where the database stands.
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
