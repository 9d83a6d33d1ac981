package archiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/errgroup"
)

// errUploading means that a primary is running although no node can be reached.
var errUploading = errors.New("another primary is still uploading commits")

const (
	// A primary counts as gone once its uploads have paused for twice as long as between its last recentUploads
	// uploads, plus quietSlack.
	recentUploads = 8
	quietSlack    = 3 * time.Second
	// longWatch limits that pause if a firewall may hide the primary. shortWatch applies if its address is known to
	// be vacant, as when a container restarts.
	shortWatch = 5 * time.Second
	longWatch  = 30 * time.Second
	// listConcurrency limits the concurrent listings of eachDatabase.
	listConcurrency = 32
)

// hiddenWatch returns the limit of checkQuiet for a primary that a firewall may hide, given its interval between uploads.
func hiddenWatch(interval time.Duration) time.Duration { return longWatch + min(interval, time.Minute) }

// checkQuiet returns an error wrapping errUploading if the primary that o records adds a segment to the archive. It
// waits at most until the last upload is as old as limit. It only reads, with two listings per database.
func checkQuiet(ctx context.Context, st store.Store, o owner.Owner, limit time.Duration, log *slog.Logger) error {
	if o.Epoch == 0 || o.Term.Stopped {
		return nil
	}
	var mu sync.Mutex
	ends := map[string]walstream.TXID{}
	listNew := func() (times []time.Time, err error) {
		err = eachDatabase(ctx, st, func(ctx context.Context, name string) error {
			mu.Lock()
			after := ends[name]
			mu.Unlock()
			all, err := layout.EpochFolder(name, walstream.Epoch(o.Epoch), st.Directory()).List(ctx, st, layout.LevelRaw, after)
			mu.Lock()
			defer mu.Unlock()
			for _, segment := range all[max(0, len(all)-recentUploads):] {
				ends[name], times = max(ends[name], segment.Max), append(times, segment.Written)
			}
			return err
		})
		return times, err
	}
	times, err := listNew()
	if err != nil {
		return err
	}
	// The record's own time covers a primary that has only just started.
	if wait := quietWait(append(times, o.Written), limit, time.Now()); wait > 0 {
		log.Info("the archive was written recently; waiting to see whether uploads continue", "archive", st.URL(),
			"wait", wait.Round(time.Millisecond))
		backoff.Sleep(ctx, wait)
	}
	if times, err = listNew(); len(times) > 0 {
		return fmt.Errorf("%w in epoch %d", errUploading, o.Epoch)
	}
	return errors.Join(err, ctx.Err())
}

// quietWait returns how much longer to wait for another upload, given the times of at least one earlier upload.
func quietWait(times []time.Time, limit time.Duration, now time.Time) time.Duration {
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	var gap time.Duration
	for i := 1; i < min(len(times), recentUploads); i++ {
		gap = min(max(gap, times[i-1].Sub(times[i])), limit)
	}
	return min(2*gap+quietSlack, limit) - max(0, now.Sub(times[0]))
}

// eachDatabase calls do concurrently for each name that has a directory in the archive, until one call fails.
func eachDatabase(ctx context.Context, st store.Store, do func(ctx context.Context, name string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listConcurrency)
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return errors.Join(group.Wait(), err)
		}
		if name, ok := strings.CutSuffix(o.Key, "/"); ok && walstream.ValidName(name) {
			group.Go(func() error { return do(ctx, name) })
		}
	}
	return group.Wait()
}
