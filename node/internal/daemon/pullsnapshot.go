package daemon

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/walstream/pull"
)

// pullSnapshot opens a snapshot of a database, which another node reads to create or repair its replica.
func (n *Node) pullSnapshot(ctx context.Context, name string) (*pull.Snapshot, error) {
	d := n.databases.Known(name)
	if d == nil {
		return nil, fmt.Errorf("snapshot %s: %w", name, pull.ErrUnknownDatabase)
	}
	s, err := d.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	read, pace := s.ReadPages, d.Pacer.Sequential(ctx, dbfile.CopyRead)
	s.ReadPages = func(first uint32, buf []byte) error {
		count := uint32(len(buf)) / s.PageSize
		d.Counts.ServedPages.Add(float64(count))
		pace(first, count)
		return read(first, buf)
	}
	return s, nil
}
