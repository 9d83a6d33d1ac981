package archiving

import "github.com/lsnode/lsnode/archive/archiver"

// Policy returns the current archive policy.
func (a *Archives) Policy() archiver.Policy {
	if p := a.policy.Load(); p != nil {
		return *p
	}
	return a.Config.ArchivePolicy
}

// SetPolicy changes the archive policy. If this node is primary, the change applies immediately, unless the
// number of compaction levels differs. In that case SetPolicy logs a warning, and the policy applies from the
// next term.
func (a *Archives) SetPolicy(p archiver.Policy) {
	a.policy.Store(&p)
	r := a.Roles.Session()
	if r == nil || r.Archiver == nil {
		return
	}
	if err := r.Archiver.SetPolicy(p); err != nil {
		a.Shared.Logger.Warn("the archive's new intervals take effect when this node is next primary", "error", err)
	}
}
