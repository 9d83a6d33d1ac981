package node

import (
	"context"
	"log/slog"

	"github.com/lsnode/lsnode/node/positions"
	"github.com/lsnode/lsnode/node/survey"
)

// ErrMajority is wrapped when a recovery is asked for and not needed.
var ErrMajority = survey.ErrMajority

// What a recovery finds: see package survey.
type (
	Standing = positions.Standing
	Surveyed = survey.Surveyed
	Survey   = survey.Survey
)

// Recover lets the node of a data dir, which must not be running, go on as the only member of a
// cluster that has lost the majority of its voters for good: see [survey.Recover].
func Recover(ctx context.Context, dataDir string, logger *slog.Logger, confirm func(Survey) error) error {
	return survey.Recover(ctx, dataDir, logger, confirm)
}
