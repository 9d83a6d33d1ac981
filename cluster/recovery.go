package cluster

import (
	"context"
	"log/slog"

	"github.com/lsnode/lsnode/cluster/internal/recovery"
)

// Recovery gives access to the membership state of a stopped node, so that it can continue alone after the
// cluster has permanently lost its quorum. It is not safe for concurrent use.
type Recovery = recovery.Recovery

// OpenRecovery locks a member's data directory and reads its membership state, without changing that state.
// If a running node holds the lock, the error names that process.
func OpenRecovery(ctx context.Context, dataDir string, logger *slog.Logger) (*Recovery, error) {
	return recovery.Open(ctx, dataDir, logger)
}
