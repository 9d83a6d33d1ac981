package status

import (
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// restorableTTL is the least time between two listings of a database that can be restored.
	restorableTTL = time.Minute
	// A round of listings ends after roundRequests or roundTime. The pause after it lasts requestSpacing for each request,
	// which limits the average rate, and at least roundTime.
	roundRequests  = 100
	roundTime      = 5 * time.Second
	requestSpacing = 500 * time.Millisecond
)

// restorableCache holds the last listing of each database's archive, by name.
type restorableCache map[string]listing

type listing struct {
	api.Restorable
	at      time.Time
	version archiveVersion
}

// archiveVersion is the part of a database's archive status that changes with the archive's content.
type archiveVersion struct{ url, txid, at, err string }

// due reports whether a listing may be outdated. Expiry changes an archive without a new version, so even the listing of
// an idle database lasts only for a part of the retention period.
func (l listing) due(current archiveVersion, retention time.Duration) bool {
	age := time.Since(l.at)
	changed := current != l.version || current.txid == "" || age > retention/30
	return l.To.IsZero() || changed && age >= restorableTTL
}

// extendedTo returns the listed range, with the commits that were uploaded since the listing. A listing that ended before
// the upload that was then the newest has found a gap, and stays as it is.
func (l listing) extendedTo(db api.ArchiveDatabase) api.Restorable {
	r := l.Restorable
	then, thenErr := time.Parse(time.RFC3339Nano, l.version.at)
	now, nowErr := time.Parse(time.RFC3339Nano, db.At)
	wasComplete := thenErr == nil && !r.To.Before(then.Truncate(time.Millisecond))
	if wasComplete && nowErr == nil && db.Error == "" && now.After(r.To) {
		r.To = now
	}
	return r
}

// currentRanges returns the ranges of the listings, brought up to date with the archive's status.
func currentRanges(listings []listing, archive api.Archive) (ranges []api.Restorable) {
	byName := map[string]api.ArchiveDatabase{}
	for _, db := range archive.Databases {
		byName[db.Name] = db
	}
	for _, l := range listings {
		ranges = append(ranges, l.extendedTo(byName[l.Database]))
	}
	return ranges
}

// refresh runs one round of listings for the named databases, the oldest listing first. It returns the ranges that are
// known, and the pause before the next round.
func (c restorableCache) refresh(names []string, archive api.Archive, retention time.Duration,
	list archiving.ListRestorable) (known []listing, pause time.Duration) {
	versions := map[string]archiveVersion{}
	for _, db := range archive.Databases {
		versions[db.Name] = archiveVersion{archive.URL, db.TXID, db.At, db.Error}
	}
	relist := func(name string) (requests int) {
		r, requests := list(name)
		c[name] = listing{r, time.Now(), versions[name]}
		return requests
	}
	queue := slices.SortedStableFunc(slices.Values(names), func(a, b string) int { return c[a].at.Compare(c[b].at) })
	// An outage of the store fails many listings, and repeating them all takes minutes. So each round first repeats one.
	// If that succeeds, the other errors may be outdated too, and those ranges are unknown until their turn.
	retried := 0
	if i := slices.IndexFunc(queue, c.failed); i >= 0 {
		retried = relist(queue[i])
		if !c.failed(queue[i]) {
			maps.DeleteFunc(c, func(name string, _ listing) bool { return c.failed(name) })
		}
		queue = slices.Delete(queue, i, i+1)
	}
	began, spent := time.Now(), 0
	for _, name := range queue {
		if spent < roundRequests && time.Since(began) < roundTime && c[name].due(versions[name], retention) {
			requests := relist(name)
			if spent == 0 { // The first listing may have waited for a hung destination, which the others skip.
				began = time.Now()
			}
			spent += requests
		}
	}
	listed := maps.Clone(c)
	clear(c) // forgets deleted databases
	for _, name := range names {
		if l, ok := listed[name]; ok {
			c[name] = l
			known = append(known, l)
		}
	}
	return known, max(roundTime, time.Duration(retried+spent)*requestSpacing)
}

// failed reports whether the last listing of a database has failed.
func (c restorableCache) failed(name string) bool { return c[name].Error != "" }
