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

	// EpochFloor is the epoch below which a cluster may no longer write to the archive (see owner.Owner.Floor).
	// Restoring a cluster from its archive raises this limit, which locks out nodes that were running before
	// the restore. Each destination stores its own copy of the limit. EpochFloor keeps the highest value, so
	// that outdated copies can be raised to it.
	EpochFloor HighWaterMark

	policy       atomic.Pointer[archiver.Policy] // set by a configuration reload; nil means use Config
	destinations []*destination
	testRestores *TestRestoreRunner
	// proofErr is the error from the last attempt to record a new cluster token as valid in the archive during
	// a token rotation. It is nil if that attempt did not fail.
	proofErr  atomic.Pointer[string]
	startedAt time.Time

	// accesses holds, for each destination, the last recorded result of opening it for writing as primary. An
	// entry is nil until a result is recorded.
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

// ProofError returns why the last attempt to record a new cluster token as valid in the archive failed, or ""
// if it did not fail.
func (a *Archives) ProofError() string {
	if why := a.proofErr.Load(); why != nil {
		return *why
	}
	return ""
}
