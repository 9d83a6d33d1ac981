package archiving

// Some stores serve a new object by name seconds before they list it, and restores find objects only through listings.
// A host that recovered from the archive in that time would start a new epoch without the last commits. A node that
// stops therefore waits until its uploads are listed.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// listingBatch is how many directories a stop lists concurrently. If the newest batch is complete, and the store has
	// never listed late, the stop skips the older directories. Many databases thus cost a prompt store one round trip.
	listingBatch = 32
	// The delay between the listings of a directory doubles from relistFirst to relistLongest.
	relistFirst   = 100 * time.Millisecond
	relistLongest = time.Second
	// maxUploadAge is the age at which a stop ignores an upload. A term can have ended long before the stop.
	maxUploadAge = 5 * time.Minute
	// maxUnlistedNames limits how many databases an error names.
	maxUnlistedNames = 10
)

// errUnlisted means that a listing lacks an object that the store serves by name.
var errUnlisted = errors.New("the store does not list the last uploads yet")

// UnlistedUploads holds the recent uploads to one destination that no listing has shown.
type UnlistedUploads struct {
	url     string
	dirs    []uploadDir // sorted by their last upload, oldest first
	lagged  bool        // the store has listed an object late during the term
	current bool        // the destination has received every commit
}

// uploadDir holds the unlisted uploads in one directory of the archive, which one listing covers.
type uploadDir struct {
	keys []string // sorted, and not empty
	last time.Time
}

// Unlisted returns the uploads of the term r that restores may not find yet, for each destination.
func (a *Archives) Unlisted(r *role.Session) []UnlistedUploads {
	if r.Archiver == nil {
		return nil
	}
	all := make([]UnlistedUploads, len(a.destinations))
	for i, dest := range a.destinations {
		uploads, lagged := r.Archiver.At(i).Unlisted()
		all[i] = UnlistedUploads{url: dest.url, dirs: groupByDir(uploads), lagged: lagged, current: true}
	}
	for _, d := range a.Databases.All() {
		last := a.TXLog.Last(d.Name)
		for i, s := range r.Archiver.Status(d.Name) {
			all[i].current = all[i].current && reaches(s, last, d.SchemaRenewal.Load())
		}
	}
	return all
}

// groupByDir groups upload times by the directories of their keys, and sorts those by their last upload.
func groupByDir(uploads map[string]time.Time) []uploadDir {
	byPath := map[string]uploadDir{}
	for _, key := range slices.Sorted(maps.Keys(uploads)) {
		dir := byPath[path.Dir(key)]
		if dir.keys = append(dir.keys, key); uploads[key].After(dir.last) {
			dir.last = uploads[key]
		}
		byPath[path.Dir(key)] = dir
	}
	return slices.SortedFunc(maps.Values(byPath), func(a, b uploadDir) int { return a.last.Compare(b.last) })
}

// AwaitListings waits until the destinations list the given uploads, or ctx is done. It uploads nothing. It fails if a
// destination is still late, unless another one has every commit and lists it.
//
// A store that fails, and has never listed late, delays the stop only by finalCheckTimeout and causes only a warning,
// because it has acknowledged the uploads.
func (a *Archives) AwaitListings(ctx context.Context, all []UnlistedUploads) error {
	errs := make([]error, len(all))
	var waits sync.WaitGroup
	for i, uploads := range all {
		waits.Go(func() { errs[i] = a.awaitListing(ctx, uploads) })
	}
	waits.Wait()
	var late []error
	restorable := false
	for i, err := range errs {
		if err == nil {
			restorable = restorable || all[i].current
			continue
		}
		a.Logger.Warn("stopping without confirmation that the archive lists the last uploads", "archive", all[i].url, "error", err)
		if errors.Is(err, errUnlisted) {
			late = append(late, fmt.Errorf("%s: %w", all[i].url, err))
		}
	}
	if restorable || len(late) == 0 {
		return nil
	}
	return fmt.Errorf("check the archive before stopping: %w; a restore or recovery now can lack the last commits, "+
		"so keep this node's files, or first wait until lsnode archive list shows those commits", errors.Join(late...))
}

// awaitListing is [Archives.AwaitListings] for one destination. If the store is late, the error wraps errUnlisted.
func (a *Archives) awaitListing(ctx context.Context, uploads UnlistedUploads) error {
	for len(uploads.dirs) > 0 && time.Since(uploads.dirs[0].last) >= maxUploadAge {
		uploads.dirs = uploads.dirs[1:]
	}
	if len(uploads.dirs) == 0 {
		return nil
	}
	// The probe runs even if the uploads have used up the time of the stop.
	probing, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCheckTimeout)
	defer cancel()
	st, err := a.OpenStore(probing, uploads.url)
	if err != nil && uploads.lagged {
		return unlistedError(uploads.dirs, err)
	} else if err != nil {
		return err
	}
	split := max(0, len(uploads.dirs)-listingBatch)
	older, newest := uploads.dirs[:split], uploads.dirs[split:]
	pending, err := pollListings(probing, st, newest, func(err error) bool { return !errors.Is(err, errUnlisted) })
	if !uploads.lagged && !errors.Is(err, errUnlisted) {
		return err
	}
	if pending = slices.Concat(older, pending); len(pending) == 0 {
		return nil
	}
	a.Logger.Info("waiting until the archive lists the last uploads", "archive", uploads.url)
	if pending, err = pollListings(ctx, st, pending, func(error) bool { return true }); len(pending) > 0 {
		return unlistedError(pending, ctx.Err())
	}
	return err
}

// unlistedError returns an error that wraps errUnlisted, and names the databases of the directories.
func unlistedError(dirs []uploadDir, cause error) error {
	var names []string
	for _, dir := range dirs {
		name, _, _ := strings.Cut(dir.keys[0], "/")
		names = append(names, name)
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxUnlistedNames {
		names = append(names[:maxUnlistedNames], fmt.Sprintf("and %d more", len(names)-maxUnlistedNames))
	}
	return fmt.Errorf("%w (%s): %w", errUnlisted, strings.Join(names, ", "), cause)
}

// pollListings checks each directory until its uploads are listed, ctx is done, or retry rejects the check's error. It
// returns the directories that have not passed, and one of their errors. It prefers errUnlisted.
func pollListings(ctx context.Context, st store.Store, dirs []uploadDir, retry func(error) bool) (pending []uploadDir, cause error) {
	errs := make([]error, len(dirs))
	var group errgroup.Group
	group.SetLimit(listingBatch)
	for i, dir := range dirs {
		group.Go(func() error {
			delay := backoff.Backoff{Min: relistFirst, Max: relistLongest}
			for errs[i] = ctx.Err(); ctx.Err() == nil; delay.Wait(ctx) {
				if errs[i] = dir.checkListed(ctx, st); errs[i] == nil || !retry(errs[i]) {
					break
				}
			}
			return nil
		})
	}
	_ = group.Wait() // the goroutines always return nil
	for i, err := range errs {
		if err != nil {
			pending = append(pending, dirs[i])
		}
		if errors.Is(err, errUnlisted) {
			cause = err
		}
	}
	return pending, cmp.Or(cause, cmp.Or(errs...))
}

// checkListed lists the directory once. It returns errUnlisted if the listing lacks an upload that still exists.
func (d uploadDir) checkListed(ctx context.Context, st store.Store) error {
	first, last := d.keys[0], d.keys[len(d.keys)-1]
	listed := map[string]bool{}
	justBefore := first[:len(first)-1]
	for o, err := range st.List(ctx, path.Dir(first)+"/", justBefore, false) {
		if err != nil {
			return err
		}
		if listed[o.Key] = true; o.Key >= last {
			break
		}
	}
	for _, key := range d.keys {
		if listed[key] {
			continue
		}
		if _, err := st.Stat(ctx, key); !errors.Is(err, store.ErrNotFound) {
			return errors.Join(errUnlisted, err) // only the store's denial that the object exists ends the wait for it
		}
	}
	return nil
}
