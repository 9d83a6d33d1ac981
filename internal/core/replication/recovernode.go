package replication

import (
	"context"
	"log/slog"

	"github.com/lsnode/lsnode/internal/core/rootowned"
)

// RecoverNode is [Recover] for "lsnode recover". It also marks the data directory, and preserves the owners of its files.
func RecoverNode(ctx context.Context, dataDir string, logger *slog.Logger, confirm func(Survey) error) error {
	// The mark precedes the recovery, so that a crash cannot leave a recovered node without it.
	confirmAndMark := func(s Survey) error {
		if err := confirm(s); err != nil {
			return err
		}
		return markRecovered(dataDir)
	}
	return rootowned.Preserve(dataDir, func() error { return Recover(ctx, dataDir, logger, confirmAndMark) })
}
