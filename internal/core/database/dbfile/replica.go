package dbfile

import (
	"context"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Replica is the part of [apply.Replica] that a follower or primary may use directly. It cannot lift the fence:
// only [Database] does that, after it has checked the lease and registered the file with the guard.
type Replica interface {
	Applied() walstream.Position
	Doubt() apply.Doubt
	Durable() walstream.Position
	Fenced() bool
	Mark() (byte, error)
	Record() apply.Record
	Start() apply.Start
	Stats() apply.Stats

	ExpectWriters() error
	FenceHeld(context.Context, *sqlitedb.WriteLock) error
	Forget(context.Context) error
	NoteOdd() error
	Repair(context.Context, *walstream.Txn) error
	Retire() error
	Sync(context.Context) error
}

// Replica returns the restricted view of the replica. The database must be open.
func (p *Parts) Replica() Replica { return p.replica }
