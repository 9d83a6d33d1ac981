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

	EpochFloor HighWaterMark // highest epoch floor seen at any destination; see syncEpochFloor

	policy       atomic.Pointer[archiver.Policy] // set by a configuration reload; nil means use Config
	destinations []*destination
	testRestores *TestRestoreRunner
	proofErr     atomic.Pointer[string] // error of the last attempt to renew the ownership proof, or nil
	startedAt    time.Time

	accesses        []atomic.Pointer[access] // by destination index; nil until the first attempt
	primaryVerdicts atomic.Pointer[verdicts] // the last verdict received from the primary, or nil
	verdictCache    verdictCache             // the last response that this node gave as primary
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

// ProofError returns the reason why the archive's ownership proof could not be renewed during a token
// rotation, or "" if the last attempt did not fail.
func (a *Archives) ProofError() string {
	if why := a.proofErr.Load(); why != nil {
		return *why
	}
	return ""
}
