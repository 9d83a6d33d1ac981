package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
)

// litestream03Error returns the error for a location whose only backup was written by Litestream 0.3.
func litestream03Error(url string) error {
	return fmt.Errorf("%s holds %s", url, litestream03.Description)
}

// checkNotSuperseded returns an error if p is a replica of Litestream 0.5, and version 0.3 has written to the same
// prefix since. The latest state of p is then not the database's latest state.
func (p *archiveLocation) checkNotSuperseded(ctx context.Context) error {
	if !p.litestream {
		return nil
	}
	if exists, err := litestream03.Exists(ctx, p.store); !exists {
		return err
	}
	plan, err := restore.NewReplica(p.store).Plan(ctx, restore.Target{})
	if err != nil {
		return fmt.Errorf("%w; the location also holds %s", err, litestream03.Description)
	}
	// Both times come from listings, because S3 rounds the time of a Stat to seconds.
	for last, err := range p.store.List(ctx, plan.Steps[len(plan.Steps)-1].Key(), "", false) {
		if err != nil {
			return fmt.Errorf("compare the replicas of Litestream 0.3 and 0.5: %w", err)
		}
		if newer, err := litestream03.WrittenAfter(ctx, p.store, last.Modified); !newer {
			return err
		}
		return fmt.Errorf("the newest backup in %s is %s. For the older replica of Litestream 0.5, which ends at %s, "+
			"run lsnode restore with --txid %d", p.url, litestream03.Description, exactTime(last.Modified), plan.TXID)
	}
	return fmt.Errorf("%s changed while it was read; repeat the command", p.url)
}

// warnOfLitestream03 warns if p shares its prefix with a replica of Litestream 0.3 that may have newer data.
func (a *app) warnOfLitestream03(p *archiveLocation) {
	if p.litestream {
		if err := p.checkNotSuperseded(a.ctx); err != nil {
			a.messagef("warning: %v\n", err)
		}
		return
	}
	ctx, cancel := context.WithTimeout(a.ctx, nameHintTimeout)
	defer cancel()
	if exists, _ := litestream03.Exists(ctx, p.store); exists { // a failure must not prevent a restore
		a.messagef("warning: %s also holds %s\n", p.store.URL(), litestream03.Description)
	}
}

// warnOfSharedPrefix warns if p is a replica of Litestream 0.5 whose prefix also holds an archive. After a move that
// kept the prefix, the archive's URL would otherwise silently yield the data from the day of the move.
func (a *app) warnOfSharedPrefix(p *archiveLocation) {
	if !p.litestream {
		return
	}
	ctx, cancel := context.WithTimeout(a.ctx, nameHintTimeout)
	defer cancel()
	if _, err := p.store.Stat(ctx, layout.ClusterKey); err != nil { // a failure must not prevent a restore
		return
	}
	advice := "append the database's name to the URL's path"
	if names, _ := restore.Databases(ctx, p.store); len(names) > 0 {
		advice = "append one of these names to the URL's path: " + strings.Join(names, ", ")
	}
	a.messagef("warning: reading the Litestream replica in %s, which also holds an lsnode archive that may be newer; "+
		"to read that archive, %s\n", p.url, advice)
}

// findLitestream03 returns an error that describes the first replica of Litestream 0.3 among the destinations, or nil.
// It only serves to explain another error, so it ignores failed requests.
func (a *app) findLitestream03(places []restore.Destination) error {
	ctx, cancel := context.WithTimeout(a.ctx, nameHintTimeout)
	defer cancel()
	for _, p := range places {
		st, err := p.Open(ctx)
		if err != nil {
			continue
		}
		if exists, _ := litestream03.Exists(ctx, st); exists {
			return litestream03Error(p.URL)
		}
	}
	return nil
}

// leadingSlashAdvice applies to a replica whose path in litestream.yml is absolute.
const leadingSlashAdvice = `lsnode cannot read keys that start with a slash, which Litestream writes if the replica's ` +
	`path does; restore such a replica with "litestream restore"`

// explainLeadingSlash adds advice to the failure to find a backup at raw, if its keys may start with a slash.
func explainLeadingSlash(ctx context.Context, err error, raw string, at open.Location, options open.Options) error {
	u, parseErr := url.Parse(raw)
	if parseErr != nil || at.Bucket == "" {
		return err
	}
	inURL := strings.HasPrefix(u.Path, "//")
	empty := errors.Is(err, errEmptyArchive)
	switch {
	case inURL && empty:
		return fmt.Errorf("read %s: found nothing without the prefix's leading slash; %s", at, leadingSlashAdvice)
	case inURL && errors.Is(err, store.ErrDenied), empty && hasLeadingSlash(ctx, at, options):
		return fmt.Errorf("%w; %s", err, leadingSlashAdvice)
	}
	return err
}

// hasLeadingSlash reports whether the location's bucket is known to have a key that starts with a slash.
func hasLeadingSlash(ctx context.Context, at open.Location, options open.Options) bool {
	ctx, cancel := context.WithTimeout(ctx, nameHintTimeout)
	defer cancel()
	at.Path = ""
	bucket, err := at.Open(ctx, options)
	if err != nil {
		return false
	}
	for o, err := range bucket.List(ctx, "", "", true) {
		if err != nil || o.Key >= "/" {
			return o.Key == "/"
		}
	}
	return false
}
