package archiving

import (
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// Archives is the archive of a cluster as one of its nodes uses it, in all its places. It is
// safe for concurrent use.
type Archives struct {
	*role.Roles
	seals *sealed.Keys // with which the archive is encrypted; nil: it is not

	Floor Highest // of the epochs of this life of the cluster, as its archives tell

	policy  atomic.Pointer[archiver.Policy] // since the configuration was read again; nil: the one of Config
	places  []*Place
	tryouts *Runner
	proving atomic.Pointer[string] // why the archive's proof could not be renewed; nil: nothing is wrong
	born    time.Time

	accesses []atomic.Pointer[access] // by destination; nil: not tried yet
	received atomic.Pointer[verdicts] // the primary's last verdict; nil: none yet
	given    verdictCache             // on the primary
}

// New returns the archive in the places that the configuration names. None is asked for anything yet.
func NewArchives(r *role.Roles, seals *sealed.Keys) *Archives {
	a := &Archives{Roles: r, seals: seals, born: time.Now()}
	a.places, a.tryouts = a.openPlaces(), NewRunner(a.restoreNowhere, damagedArchive)
	a.accesses = make([]atomic.Pointer[access], len(a.places))
	return a
}

// Close ends what is under way for others.
func (a *Archives) Close() { a.tryouts.Close() }

// Proving returns why the archive's proof could not be renewed for a change of the token; "":
// nothing is wrong.
func (a *Archives) Proving() string {
	if why := a.proving.Load(); why != nil {
		return *why
	}
	return ""
}
