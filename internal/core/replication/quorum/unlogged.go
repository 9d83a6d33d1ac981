package quorum

// A sole voter can confirm commits that only its database files have. They have no position, so no other node can be shown to
// hold them, and [Barrier.Holds] fails until a sync has covered them.

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

var errSeveralVoters = errors.New("this node is no longer the only voter")

// NoteUnlogged records that a sole voter is about to confirm commits that its log lacks, and reports whether the database had
// no such record. It waits while [Barrier.Expect] shows that a node may be about to become a voter.
func (b *Barrier) NoteUnlogged(ctx context.Context, db string) (first bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.required) > 0 {
		changed := b.changed
		b.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		b.mu.Lock()
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
	}
	switch voters, ok := b.voters(); {
	case !ok:
		return false, dbfile.ErrDeposed
	case len(voters) > 1:
		return false, errSeveralVoters
	}
	if b.unlogged == nil {
		b.unlogged = map[string]uint64{}
	}
	b.unlogged[db]++
	return b.unlogged[db] == 1, nil
}

// UnloggedTicket identifies the last call of [Barrier.NoteUnlogged] for a database.
func (b *Barrier) UnloggedTicket(db string) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unlogged[db]
}

// ClearUnlogged removes a database's record after a sync that started after the ticket was read. It returns false if further
// commits were confirmed without the log meanwhile.
func (b *Barrier) ClearUnlogged(db string, ticket uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unlogged[db] != ticket {
		return false
	}
	delete(b.unlogged, db)
	return true
}
