package cluster

import "context"

// DuringMembershipChange calls do as if it were changing the voters.
func (c *Cluster) DuringMembershipChange(ctx context.Context, do func()) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.voters.Change(ctx, func(context.Context, uint64) error { do(); return nil })
}
