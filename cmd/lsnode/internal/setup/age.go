//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node"
)

const (
	maxListedAges = 5 // databases whose age is printed
	ageReaders    = 8 // databases that are read concurrently
)

// LastCommits returns the backup under each name in an archive, using this process's credentials. A backup that cannot be
// read within archiveProbeTimeout counts as unreadable.
func LastCommits(ctx context.Context, url string, identities []string) (map[string]archiving.Backup, error) {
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
	backups := map[string]archiving.Backup{}
	readers.SetLimit(ageReaders)
	for _, name := range names {
		readers.Go(func() error {
			backup := archiving.ReadBackup(ctx, st, name)
			mu.Lock()
			defer mu.Unlock()
			backups[name] = backup
			return nil
		})
	}
	return backups, readers.Wait()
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

// readBackups returns the databases that a recovery restores, and lines with their ages and paths. Without those lines, a
// recovery from an archive that the cluster stopped using long ago looks complete. archived lists all names in the archive,
// any of which may be restored if a destination cannot be read.
func (v view) readBackups(ctx context.Context, p servicePlan, archived []string) (restored placements, text string) {
	byName := map[string][]archiving.Backup{}
	for _, url := range p.config.Archives() {
		args := append(p.identityFlags(), "--last-commits="+url)
		var backups map[string]archiving.Backup
		if err := v.runAs(ctx, p.account, "", args, &backups); err != nil {
			text += fmt.Sprintf("warning: the age of the backups in %s is unknown: %v\n", url, redact(err, v.secrets))
			for _, name := range archived {
				byName[name] = append(byName[name], archiving.Backup{Unreadable: true})
			}
		}
		for name, backup := range backups {
			byName[name] = append(byName[name], backup)
		}
	}
	times := map[string]time.Time{}
	restored = placements{}
	for name, backups := range byName {
		if last, restores := archiving.Restored(backups); restores && !slices.Contains(p.config.SkipDatabases, name) {
			times[name] = last
			restored[name] = archiving.LastPlacement(backups)
		}
	}
	return restored, text + describeAges(times, p.config, time.Now())
}

// restoreTarget says where a node with cfg restores a database.
func restoreTarget(cfg node.Config, name string) string {
	if i := slices.IndexFunc(cfg.Databases, func(db node.Database) bool { return db.Name == name }); i >= 0 {
		return cfg.Databases[i].Path
	}
	return defaultTarget(cfg)
}

// defaultTarget says where a node with cfg restores a database that no --db names.
func defaultTarget(cfg node.Config) string { return cmp.Or(cfg.DBDir, "the data directory") }

// describeTime formats a past time with its age.
func describeTime(at, now time.Time) string {
	age := now.Sub(at)
	if age > time.Hour {
		age = age.Truncate(time.Minute)
	}
	return fmt.Sprintf("%s, %s ago", at.UTC().Format(time.RFC3339), units.InWords(age))
}

// describeAges formats the time of each database's last archived commit, the newest first. A zero time is unknown.
func describeAges(times map[string]time.Time, cfg node.Config, now time.Time) (text string) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(times)), func(name string) bool { return times[name].IsZero() })
	slices.SortStableFunc(names, func(a, b string) int { return times[b].Compare(times[a]) })
	for i, name := range names {
		if i == maxListedAges {
			text += fmt.Sprintf("and %d more, none of them newer\n", len(names)-i)
			break
		}
		text += fmt.Sprintf("the last archived commit of %s is from %s; it goes to %s\n", name, describeTime(times[name], now),
			restoreTarget(cfg, name))
	}
	if unknown := len(times) - len(names); unknown > 0 {
		text += fmt.Sprintf("warning: the age is unknown for %d of %d backups; see \"lsnode archive list\"\n", unknown, len(times))
	}
	listed := names[:min(len(names), maxListedAges)]
	for name := range times {
		if target := restoreTarget(cfg, name); !slices.Contains(listed, name) && target == defaultTarget(cfg) {
			return text + fmt.Sprintf("each database without a --db goes to %s\n", target)
		}
	}
	return text
}
