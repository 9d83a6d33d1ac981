package node

import (
	"context"
	"log/slog"

	"github.com/lsnode/lsnode/node/internal/replication"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
)

// ErrMajority is wrapped when a recovery is asked for and not needed.
var ErrMajority = replication.ErrMajority

// What a recovery finds: see package survey.
type (
	Standing = quorum.LastTxn
	Surveyed = replication.SurveyedNode
	Survey   = replication.Survey
)

// Recover lets the node of a data dir, which must not be running, go on as the only member of a
// cluster that has lost the majority of its voters for good: see [survey.Recover].
func Recover(ctx context.Context, dataDir string, logger *slog.Logger, confirm func(Survey) error) error {
	return replication.Recover(ctx, dataDir, logger, confirm)
}
