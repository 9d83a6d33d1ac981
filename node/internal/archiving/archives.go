package archiving

import (
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// Archives is one node's access to all destinations of the cluster's archive. It is safe for concurrent
// use.
type Archives struct {
	*role.Roles
	encryptionKeys *sealed.Keys // nil if the archive is not encrypted

	// EpochFloor is the highest minimum epoch (owner.Owner.Floor) that this node has set or has read from a
	// destination. Restoring a cluster from its archive raises that minimum, so that the destinations reject
	// any nodes that still run from before the restore.
	EpochFloor HighWaterMark

	policy       atomic.Pointer[archiver.Policy] // set by a configuration reload; nil means use Config
	destinations []*destination
	testRestores *TestRestoreRunner
	// Error of the last attempt to update the archive's owner record for a new token, or nil.
	proofErr  atomic.Pointer[string]
	startedAt time.Time

	// For each destination, by index, the last access that this node recorded as primary; nil until the first.
	accesses        []atomic.Pointer[access]
	primaryVerdicts atomic.Pointer[verdicts] // The archive state that the primary last reported to this node, or nil.
	verdictCache    verdictCache             // The archive state that this node last reported as primary.
}

// NewArchives returns an Archives for the configured destinations. It does not contact them.
func NewArchives(r *role.Roles, encryptionKeys *sealed.Keys) *Archives {
	a := &Archives{Roles: r, encryptionKeys: encryptionKeys, startedAt: time.Now()}
	a.destinations, a.testRestores = a.newDestinations(), NewTestRestoreRunner(a.testRestoreLocally, isArchiveDamage)
	a.accesses = make([]atomic.Pointer[access], len(a.destinations))
	return a
}

// Close cancels any test restore that this node runs for the primary, and waits for it to stop.
func (a *Archives) Close() { a.testRestores.Close() }

// ProofError returns why the archive's owner record could not be updated for a new cluster token, or "" if
// the last attempt did not fail.
func (a *Archives) ProofError() string {
	if why := a.proofErr.Load(); why != nil {
		return *why
	}
	return ""
}
