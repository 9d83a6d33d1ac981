package voterlog

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// A tail that begins nowhere, with a zero Archived, has the whole database as its first
// transaction. That is so where this host's log does not go back to what the archive has: the
// archive gets only what a majority has, and with one host left the voter makes that majority.

// ErrTooLarge: the record can't name as many objects as a whole database takes.
var ErrTooLarge = errors.New("the whole database, which the archive lacks, is too large for its vote: the other host has to come back, or the archive to catch up")

// Bounds on whole databases.
const (
	wholePart   = 8 << 20 // of an object, before it is packed
	wholeParts  = 500     // of all tails
	wholeAtOnce = 2       // databases, and objects of one, as each takes memory
)

// first returns the position from which on others can go on with a tail.
func first(t archivevoter.Tail) walstream.Position {
	if t.Archived.IsZero() && len(t.Parts) > 0 {
		return t.Parts[0].To
	}
	return t.Archived
}

// whole returns a tail that has the whole database.
func (m *Maker) whole(ctx context.Context, db string) (t archivevoter.Tail, err error) {
	select {
	case m.wholes <- struct{}{}:
		defer func() { <-m.wholes }()
	case <-ctx.Done():
		return t, ctx.Err()
	}
	txn, done, err := m.cfg.Whole(ctx, db)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, done()) }()
	room := wholeParts - m.count()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(wholeAtOnce)
	var parts []*archivevoter.Part
	put := func(records []byte) {
		part := new(archivevoter.Part)
		parts = append(parts, part)
		group.Go(func() (err error) {
			*part, err = m.object(ctx, db, records)
			return err
		})
	}
	var buf []byte
	err = walstream.Encode(txn, func(record []byte) error {
		if buf = append(buf, record...); len(buf) >= wholePart {
			put(buf)
			buf = nil
		}
		if len(parts) >= room {
			return ErrTooLarge
		}
		return ctx.Err()
	})
	if err == nil && len(buf) > 0 {
		put(buf)
	}
	if err := errors.Join(group.Wait(), err); err != nil {
		return t, err
	}
	for _, part := range parts {
		part.To = txn.Post
		t.Parts = append(t.Parts, *part)
	}
	return t, nil
}

// count returns how many parts all tails have.
func (m *Maker) count() (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tails {
		n += len(t.Parts)
	}
	return n
}
