package archiving

import "github.com/lsnode/lsnode/archive/archiver"

// ConfiguredPolicy returns this node's archive policy. Snapshot, Retention and Detail are zero unless they are set.
func (a *Archives) ConfiguredPolicy() archiver.Policy {
	if p := a.policy.Load(); p != nil {
		return *p
	}
	return a.Config.ArchivePolicy
}

// Policy returns this node's archive policy with its defaults. Its Retention and Detail need not be in force:
// use [archiver.Archiver.Retention] to decide what has expired. Snapshot stays zero unless it is set, so that
// the archiver schedules snapshots by the amount of change.
func (a *Archives) Policy() archiver.Policy {
	configured := a.ConfiguredPolicy()
	p := configured.WithDefaults()
	p.Snapshot = configured.Snapshot
	return p
}

// SetPolicy changes this node's archive policy. If the node is primary, the change applies within
// retentionInterval, unless the number of compaction levels differs. In that case the intervals apply from the next
// term.
func (a *Archives) SetPolicy(p archiver.Policy) { a.policy.Store(&p) }
