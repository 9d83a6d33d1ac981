package archiving

import (
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/node/config"
)

// Archives is one node's access to all destinations of the cluster's archive. It is safe for concurrent
// use.
type Archives struct {
	Node
	// Config is the node's configuration, with the destinations and recipients that it inherits from the cluster.
	Config         *config.Config
	inherited      bool         // the destinations are not in this node's flags
	encryptionKeys *sealed.Keys // nil if the archive is not encrypted, or keyErr is set
	keyErr         error        // why this node has no keys for the inherited recipients

	// EpochFloor is the highest epoch floor that this node knows. A cluster that started below the floor may
	// not write to the archive. A restore from the archive raises the floor to lock out nodes that predate the
	// restore.
	//
	// The node later writes this value to destinations that were unreachable during the restore.
	EpochFloor HighWaterMark

	policy       atomic.Pointer[archiver.Policy] // set by a configuration reload; nil means use Config
	destinations []*destination
	testRestores *TestRestoreRunner
	tasks        taskWriter
	// proofErr is the error from the last attempt to update the archive's owner record for a new cluster token,
	// during a token rotation. It is nil if that attempt did not fail.
	proofErr   atomic.Pointer[string]
	startedAt  time.Time
	uploadedAt atomic.Pointer[time.Time] // when any destination last accepted a segment or snapshot; may be nil
	// consolidation is set by a bootstrap, until [Archives.Consolidate] has returned. It is usually nil.
	consolidation atomic.Pointer[consolidation]

	// The accesses slice has one entry per archive destination, which says whether this node could open it for
	// writing. An entry is nil until a result is recorded.
	accesses        []atomic.Pointer[access]
	primaryVerdicts atomic.Pointer[verdicts] // The archive state that the primary last reported to this node, or nil.
	// verdictCache is used while this node is primary. It caches the archive health report that followers poll
	// for.
	verdictCache verdictCache
	replacement  replacementWatch
}

// NewArchives returns an Archives for the configured destinations. It does not contact them.
func NewArchives(n Node, c *config.Config, encryptionKeys *sealed.Keys) *Archives {
	a := &Archives{Node: n, Config: c, encryptionKeys: encryptionKeys, startedAt: time.Now()}
	a.destinations, a.testRestores = a.newDestinations(), NewTestRestoreRunner(a.testRestoreLocally, isArchiveDamage)
	a.accesses = make([]atomic.Pointer[access], len(a.destinations))
	return a
}

// Close cancels any test restore in progress and waits for it to stop. In a test restore, a follower verifies
// the archive by reading a database from it at the primary's request.
func (a *Archives) Close() { a.testRestores.Close() }

// ProofError returns the error from the last attempt to update the archive's proof of ownership, or "" if there
// was none. The proof is derived from the cluster token, so a token rotation must update it.
func (a *Archives) ProofError() string {
	if why := a.proofErr.Load(); why != nil {
		return *why
	}
	return ""
}
