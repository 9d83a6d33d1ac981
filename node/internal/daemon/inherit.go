package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// settingsSettle is how long a primary waits before it hands over because of new archive settings. The other nodes
	// learn them meanwhile.
	settingsSettle = 5 * time.Second
	// settingsRetry is the longest pause between two such attempts.
	settingsRetry = 5 * time.Minute
)

// archives returns this node's access to the archive. The result changes with the settings that the node inherits, but
// not during a term as primary.
func (n *Node) archives() *archiving.Archives { return n.archive.Load() }

// runArchiveTasks runs the archive's background tasks that every role has, until ctx is done. It then waits only briefly
// for them, because a probe tries to delete its object even if the store hangs.
func (n *Node) runArchiveTasks(ctx context.Context) error {
	result := make(chan error, 1)
	go func() {
		result <- n.archive.Run(ctx, (*archiving.Archives).WatchPrimary, (*archiving.Archives).RenewProofs,
			func(a *archiving.Archives, ctx context.Context) error { a.ObserveDirectories(ctx); return nil })
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(archiveExitGrace):
		return nil
	}
}

// handOverForArchive ends this node's term as primary when the archive settings that it inherits have
// changed, because they apply only to a new term. It runs until ctx is done.
func (n *Node) handOverForArchive(ctx context.Context) error {
	for pause := (backoff.Backoff{Min: settingsSettle, Max: settingsRetry}); ctx.Err() == nil; {
		changed, term := n.settings.ArchiveChanged.Next(), n.roles.Session()
		if !n.archive.Outdated() {
			pause.Reset()
			backoff.Until(ctx, changed)
			continue
		}
		if !backoff.Sleep(ctx, max(settingsSettle, pause.Next())) || term == nil || term != n.roles.Session() ||
			!n.archive.Outdated() {
			continue
		}
		if err := n.endTermForArchive(ctx, term); err != nil && ctx.Err() == nil {
			n.log.Warn("the cluster's new archive settings apply once this primary hands over or restarts", "error", err)
		}
	}
	return nil
}

// errArchiveSettings is why a sole voter ends its term. Its databases stay writable until the next one.
var errArchiveSettings = errors.New("the cluster's archive settings have changed")

func (n *Node) endTermForArchive(ctx context.Context, term *role.Session) error {
	switch err := autohandover.ArchiveSettings.Check(n.gateFacts(), uint64(term.Epoch)); {
	case errors.Is(err, autohandover.ErrDeposed), errors.Is(err, autohandover.ErrStopping): // the term ends anyway
		return nil
	case err != nil:
		return err
	}
	s := n.cluster.State()
	n.log.Info("the cluster's archive settings have changed; starting a new term to apply them")
	if n.cluster.SoleVoter() {
		term.End(errArchiveSettings)
		return nil
	}
	// Prefer the node that has the flag, because only it may create a directory.
	if from := s.Nodes[n.settings.Archive().From]; n.cluster.IsVoter(from.ID) && !from.NoPromote && n.cluster.Alive(from.ID) {
		if err := n.cluster.Switchover(ctx, from.ID); err == nil || term != n.roles.Session() {
			return err
		}
	}
	return n.cluster.Switchover(ctx, "")
}
