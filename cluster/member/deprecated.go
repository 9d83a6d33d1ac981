package member

import (
	"context"

	"github.com/lsnode/lsnode/cluster/state"
)

// Ask is the former name of [Member.Propose].
//
// Deprecated: Use [Member.Propose].
func (m *Member) Ask(ctx context.Context, command state.Command) error {
	return m.Propose(ctx, command)
}
