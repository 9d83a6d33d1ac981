//go:build linux && cgo

package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/replication"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/walstream"
)

// comparedArchive is the comparison of one archive destination with the node that "lsnode recover" continues from.
type comparedArchive struct {
	URL   string                    `json:"url"`
	Error string                    `json:"error"` // why the comparison failed; empty if it succeeded
	Ahead map[string]walstream.TXID `json:"ahead"` // the last transaction of each database with commits that the node lacks
}

// compareArchives compares the survivor with each destination that its data directory or the installed service names,
// and reports the results.
func (a *app) compareArchives(dataDir string, survivor replication.SurveyedNode) []comparedArchive {
	urls, err := declared.StoredURLs(dataDir)
	if err != nil {
		a.messagef("It is unknown whether the cluster has an archive with more commits: %v\n", err)
	}
	if dataDir == a.installedDataDir() {
		var installed archiveFlags
		installed.defaultToInstalled(a, "") // also supplies the service's credentials
		for _, url := range installed.Archive {
			urls = append(urls, string(url))
		}
	}
	have, all := map[string]walstream.Position{}, []comparedArchive{}
	for name, last := range survivor.Databases {
		have[name] = walstream.Position{Epoch: last.Epoch, TXID: last.TXID}
	}
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		a.messagef("Comparing %s with the archive %s.\n", survivor.Name, printable(url))
		c := comparedArchive{URL: url, Ahead: map[string]walstream.TXID{}}
		ctx, cancel := context.WithTimeout(a.ctx, restore.Patience)
		st, err := open.Open(ctx, url, open.Options{})
		if err == nil {
			var ahead map[string]walstream.TXID
			ahead, err = archiving.Lacking(ctx, st, have)
			maps.Copy(c.Ahead, ahead)
		}
		if cancel(); err != nil {
			c.Error = err.Error()
		}
		a.messagef("%s\n", c.describe(survivor))
		all = append(all, c)
	}
	return all
}

// describe returns the result with advice.
func (c comparedArchive) describe(survivor replication.SurveyedNode) string {
	switch {
	case len(c.Ahead) > 0:
		name := slices.Min(slices.Collect(maps.Keys(c.Ahead)))
		return fmt.Sprintf("The archive is ahead of %s in %s: %s ends with transaction %d there, and with %d here.\n"+
			"A disaster recovery keeps the archived commits, and is recommended instead; see docs/archive.md. "+
			"If you continue, a plain restore no longer returns them.",
			survivor.Name, pluralize(len(c.Ahead), "database"), name, uint64(c.Ahead[name]), uint64(survivor.Databases[name].TXID))
	case c.Error != "":
		return fmt.Sprintf("It is unknown whether the archive has commits that %s lacks: %s\n"+
			"If it has, a disaster recovery keeps them, and this command does not; see docs/archive.md.", survivor.Name, printableError(c.Error))
	}
	return fmt.Sprintf("%s has every archived commit.", survivor.Name)
}
