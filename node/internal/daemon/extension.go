package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Confirm implements [extension.Node]. It waits until the database's commits are durable on a quorum, and
// returns a bookmark that identifies the last of them.
//
// The begun parameter is a timestamp from before the caller's commit. Confirm normally fails if the database
// was read-only at any later time, because a failover may have lost the commit.
//
// Confirm still succeeds if a switchover is known to have put the commit on a quorum. The node forgets that
// switchover when it next becomes primary.
func (n *Node) Confirm(ctx context.Context, name string, begun int64) (_ string, err error) {
	for range n.databases.Changes(ctx) {
		var synced api.Synced
		synced, err = n.Sync(ctx, name)
		if d := n.databases.Known(name); err == nil && d != nil && d.Handover.ClosedAt.Load() > begun {
			return "", fmt.Errorf("sync %s: the database has been read-only in the meantime: %w", name, extension.ErrUnknowable)
		}
		if err == nil {
			return synced.Bookmark, nil
		}
		if d := n.databases.Known(name); d != nil && n.handover.HandedOver.Load() {
			if end, ok := d.Handover.Covers(begun); ok {
				return end.Bookmark(), nil
			}
		}
		switch notPrimary := errors.Is(err, api.ErrNotPrimary); {
		case notPrimary && n.roles.Primary() != "":
			return "", fmt.Errorf("%w: %w", err, extension.ErrUnknowable)
		case !notPrimary && !errors.Is(err, api.ErrNotServed):
			return "", err
		}
	}
	return "", err
}

// SQL implements [extension.Node].
func (n *Node) SQL(ctx context.Context, q httpapi.SQLRequest) (httpapi.SQLAnswer, error) {
	return n.sql.Do(ctx, q)
}

// Committed implements [extension.Node].
func (n *Node) Committed(ctx context.Context, name string) (walstream.Position, error) {
	d := n.databases.Known(name)
	if d == nil {
		return walstream.Position{}, fmt.Errorf("bookmark of %s: %w", name, api.ErrUnknownDatabase)
	}
	if n.roles.Session() == nil {
		return d.Progress.MaxVisible(), nil
	}
	pos, err := d.Flush(ctx)
	if err != nil {
		return pos, fmt.Errorf("bookmark of %s: %w", name, err)
	}
	return pos, nil
}

var _ extension.Node = (*Node)(nil)
