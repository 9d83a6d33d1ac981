package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/errgroup"
)

// With has the archiver do something with a database of which it can have all that was
// committed before the call. what names that in errors. Only the primary can do it.
func (a *Archives) With(ctx context.Context, what, name string,
	do func(context.Context, *fanout.Archiver) error) error {
	r, err := a.Roles.Serving(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%s %s: %w", what, name, err)
	case r.Archiver == nil:
		return fmt.Errorf("%s %s: %w: this node has no archive: start it with --archive URL", what, name, api.ErrRefused)
	}
	d := a.Databases.Known(name)
	if d == nil {
		return fmt.Errorf("%s %s: %w", what, name, api.ErrUnknownDatabase)
	}
	if _, err := d.Flush(ctx); err != nil {
		return fmt.Errorf("%s %s: %w", what, name, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Ctx, cancel)()
	err = do(ctx, r.Archiver)
	if errors.Is(err, archiver.ErrUnknown) || err != nil && r.Ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	}
	return err
}

// Snapshot implements [api.Backend].
func (a *Archives) Snapshot(ctx context.Context, name string) (api.Snapshotted, error) {
	var (
		pos walstream.Position
		url string
	)
	err := a.With(ctx, "archive a snapshot of", name, func(ctx context.Context, a *fanout.Archiver) (err error) {
		url, pos, err = a.Snapshot(ctx, name)
		return err
	})
	if err != nil {
		return api.Snapshotted{}, err
	}
	return api.Snapshotted{Database: name, TXID: pos.TXID.String(), Checksum: pos.Checksum.String(), Archive: url}, nil
}

const (
	// tailArchiveWait is how long a stop waits for the archive at least.
	tailArchiveWait = 3 * time.Second
	// tailsAtOnce bounds the databases that are looked at together.
	tailsAtOnce = 16
)

// Archived returns once everything that was committed to the database before the call is in the
// archive, in one of its places at least, whatever the interval of archiving. Only the primary can
// do it. It implements [api.ArchiveSyncer].
func (a *Archives) Archived(ctx context.Context, name string) error {
	return a.With(ctx, "archive", name, func(ctx context.Context, a *fanout.Archiver) error {
		return a.Flush(ctx, name)
	})
}

// Tail has the archive get what was committed last before a primary stops that nobody
// follows: its disk may go with it. It waits for longer where there is time left. The
// error names the databases of which some is missing there.
func (a *Archives) Tail(left time.Duration) error {
	r := a.Roles.Session()
	if r == nil || r.Archiver == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Ctx, max(tailArchiveWait, left))
	defer cancel()
	rest, end := context.WithTimeout(r.Ctx, tailArchiveWait) // for places beside the first that has it
	defer end()
	var (
		mu      sync.Mutex
		missing []string
		why     error
		group   errgroup.Group
	)
	group.SetLimit(tailsAtOnce)
	for _, d := range a.Databases.All() {
		group.Go(func() error {
			_, _ = d.Flush(ctx) // one that was closed to writers has all in the log; others say what is wrong themselves
			lacking, err := r.Archiver.FlushAll(ctx, rest, d.Name)
			for _, why := range lacking {
				a.Shared.Logger.Warn("a place of the archive lacks the last commits: it gets them once a node is primary again; another place has them",
					"database", d.Name, "reason", why)
			}
			if err == nil || errors.Is(err, archiver.ErrUnknown) {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			missing, why = append(missing, d.Name), err
			return nil
		})
	}
	_ = group.Wait() // none fails
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("archive the last commits before the end: %w; the archive lacks some of %s: they are in this node's files alone, and go there when it is started again",
		why, strings.Join(missing, ", "))
}
