//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/node/internal/units"
)

const (
	maxListedAges = 5 // databases whose age is printed
	ageReaders    = 8 // databases that are read concurrently
)

// LastCommits returns the time of each database's last archived commit, using this process's credentials. The time is
// zero if it cannot be read within archiveProbeTimeout. Deleted databases are omitted.
func LastCommits(ctx context.Context, url string, identities []string) (map[string]time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	st, err := openWithKeys(ctx, url, identities)
	if err != nil {
		return nil, err
	}
	names, err := archivedNames(ctx, st)
	if err != nil {
		return nil, err
	}
	var (
		mu      sync.Mutex
		readers errgroup.Group
	)
	times := map[string]time.Time{}
	readers.SetLimit(ageReaders)
	for _, name := range names {
		readers.Go(func() error {
			head, _ := restore.NewTrail(restore.NewSource(st, name)).Head(ctx) // the node reports an unreadable backup
			mu.Lock()
			defer mu.Unlock()
			if head.Incarnation.Deleted.IsZero() {
				times[name] = head.Time
			}
			return nil
		})
	}
	return times, readers.Wait()
}

// openWithKeys opens an archive that may be encrypted, for reading.
func openWithKeys(ctx context.Context, url string, identities []string) (store.Store, error) {
	keys, err := sealed.LoadKeys(nil, identities)
	if err != nil {
		return nil, err
	}
	return open.Open(ctx, url, open.Options{Attempts: 2, Keys: keys})
}

// identityFlags returns the flags with which a child process can decrypt the archive.
func (p servicePlan) identityFlags() (args []string) {
	for _, file := range p.config.ArchiveIdentities {
		args = append(args, "--archive-identity="+file)
	}
	return args
}

// backupAges returns lines with the age of the backups that a recovery restores. Without them, a recovery from an
// archive that the cluster stopped using long ago looks complete.
func (v view) backupAges(ctx context.Context, p servicePlan) (text string) {
	newest := map[string]time.Time{}
	for _, url := range p.config.Archives() {
		args := append(p.identityFlags(), "--last-commits="+url)
		var times map[string]time.Time
		if err := v.runAs(ctx, p.account, "", args, &times); err != nil {
			text += fmt.Sprintf("warning: the age of the backups in %s is unknown: %v\n", url, redact(err, v.secrets))
		}
		for name, at := range times {
			if !at.Before(newest[name]) {
				newest[name] = at
			}
		}
	}
	return text + describeAges(newest, time.Now())
}

// describeTime formats a past time with its age.
func describeTime(at, now time.Time) string {
	age := now.Sub(at)
	if age > time.Hour {
		age = age.Truncate(time.Minute)
	}
	return fmt.Sprintf("%s, %s ago", at.UTC().Format(time.RFC3339), units.InWords(age))
}

// describeAges formats the result of [LastCommits], the newest backup first.
func describeAges(times map[string]time.Time, now time.Time) (text string) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(times)), func(name string) bool { return times[name].IsZero() })
	slices.SortStableFunc(names, func(a, b string) int { return times[b].Compare(times[a]) })
	for i, name := range names {
		if i == maxListedAges {
			text += fmt.Sprintf("and %d more, none of them newer\n", len(names)-i)
			break
		}
		text += fmt.Sprintf("the last archived commit of %s is from %s\n", name, describeTime(times[name], now))
	}
	if unknown := len(times) - len(names); unknown > 0 {
		text += fmt.Sprintf("warning: the age is unknown for %d of %d backups; see \"lsnode archive list\"\n", unknown, len(times))
	}
	return text
}
