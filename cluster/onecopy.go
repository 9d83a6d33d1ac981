package cluster

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
)

// SetOneCopy sets or clears the record of writes that this primary confirms with one copy. The change is committed and
// applied locally on return. After an error, it may still take effect.
func (c *Cluster) SetOneCopy(ctx context.Context, command state.SetOneCopy) error {
	_, err := c.Apply(ctx, state.Command{SetOneCopy: &command})
	return err
}

// missesConfirmed reports whether all responding voters may lack writes that were confirmed with one copy. No primary can
// change that record after this node's candidacy.
func (d *candidate) missesConfirmed(answers []promote.Answer) bool {
	s := d.c.State()
	return !slices.ContainsFunc(answers, func(a promote.Answer) bool { return !s.LacksConfirmed(a.Node) })
}
