package database

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/batch"
	"github.com/lsnode/lsnode/node/internal/metrics"
)

// Database is one database of the cluster on this node: [local.Database] is what the node has
// of it by itself. One role at a time moves it; the server of pulls may take snapshots
// meanwhile.
type Database struct {
	*dbfile.Database
	Syncs    batch.Group[api.Synced] // on a majority
	Rolling  sync.Mutex              // held by the one rollback that is under way
	Moving   atomic.Bool             // it is in the node's list of those that have moved
	reported time.Time               // when a repair's progress was logged last; of the role
}

// New returns a database that is not open yet. Its state is kept in dir. moved is
// called when readers see something newer, and must not block.
func New(s *dbfile.Shared, name, path, dir string, counts *metrics.Database, moved func(*Database)) *Database {
	d := &Database{Syncs: batch.Group[api.Synced]{Overlap: syncOverlap, Gather: true}}
	d.Database = dbfile.New(s, name, path, dir, counts, func() { moved(d) })
	return d
}

// syncOverlap is how long a sync of a database may take before the next one begins
// beside it. Until then whoever asks is served by the next: on a majority that is
// near, one for many costs less and takes no longer than many at once.
const syncOverlap = time.Millisecond

// ErrNobodyHas says that no other node has anything of a database.
var ErrNobodyHas = errors.New("no other node that answers has anything of it")

// ErrLost says that a database has a history and no node that answers a copy of it.
var ErrLost = errors.New("no node that answers has a copy of it: start the one that has. If there is none, lsnode unregister gives it up; " +
	"then put a backup in its place on the primary, which lsnode restore makes from an archive, and begin it anew with lsnode register")
