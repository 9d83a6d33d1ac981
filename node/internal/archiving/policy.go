package archiving

import "github.com/lsnode/lsnode/archive/archiver"

// Policy is the archive's policy that holds now.
func (a *Archives) Policy() archiver.Policy {
	if p := a.policy.Load(); p != nil {
		return *p
	}
	return a.Config.ArchivePolicy
}

// Adopt has this term and the later ones archive by another policy.
func (a *Archives) Adopt(p archiver.Policy) {
	a.policy.Store(&p)
	r := a.Roles.Session()
	if r == nil || r.Archiver == nil {
		return
	}
	if err := r.Archiver.SetPolicy(p); err != nil {
		a.Shared.Logger.Warn("the archive's new intervals take effect when this node is next primary", "error", err)
	}
}
