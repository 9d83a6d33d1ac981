//go:build linux && cgo

package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/secure"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/config"
)

// This file is the part of [host.resolve] that applies a site file. Its functions are pure.

// withSite returns v with the settings of a site file, unless the host is already a member of that cluster.
func (v view) withSite(site *siteFile, dataDirCluster string) (view, error) {
	if cluster := cmp.Or(dataDirCluster, v.installed.cluster); cluster != "" && cluster != site.Cluster {
		return v, fmt.Errorf("this host belongs to cluster %s, but %s describes cluster %s; to keep the host where it is, omit --inherit; "+
			"to move it, run \"systemctl stop lsnode\", stop the application, move %s away, and repeat the setup with --replace, "+
			"which renames its database files", cluster, v.request.Inherit, v.cli.Printable(site.Cluster),
			v.requestedDataDir(v.installed, v.passed))
	}
	if v.installed.member {
		return v, nil
	}
	if _, err := secure.ParseToken(cmp.Or(v.request.Token, site.Token)); err != nil {
		return v, err
	}
	replaced, err := v.replacedSettings(site.Settings)
	if err != nil {
		return v, fmt.Errorf("apply the settings in %s: %w", v.request.Inherit, err)
	}
	v.site, v.settings = site, replaced
	return v.withServiceOf(site.Settings), nil
}

// requestedDataDir returns the data directory that a host uses with a site file, which names none.
func (h host) requestedDataDir(installed installation, passed flags) string {
	return cmp.Or(cmp.Or(passed.values("data-dir")...), h.dataDirOf(installed.settings))
}

// replacedSettings returns a site file's settings with the host's identity. Merging them with the installed ones would
// keep the peers or the one-time flags of a failed attempt, and the keys that a corrected file has dropped.
func (v view) replacedSettings(shared sharedSettings) (settings, error) {
	own := v.installed.settings
	edits := removals(siteOmittedKeys)
	for _, key := range own.identityKeys() {
		if values := own.get(key); len(values) > 0 && !v.passed.has(key) {
			edits = append(edits, systemd.Setting{Key: key, Values: values})
		}
	}
	text, err := systemd.Edit(shared.Config, edits)
	if err != nil {
		return settings{}, err
	}
	overridden := slices.Concat(siteOmittedKeys, own.identityKeys())
	for _, one := range v.passed { // a variable would win against the flag
		overridden = append(overridden, one.Key)
	}
	variables := shared.Environment
	if v.installed.fresh { // the operator has written these, not an earlier attempt
		variables = slices.Concat(own.variables, variables)
	}
	return v.cli.parseSettings(text, "", append(v.cli.withoutSettings(variables, overridden), v.request.Environment...)...)
}

// siteFlags returns the archive's settings that setup adds to the passed ones. A recovery takes the recipients and the vote
// from the site file. A joining host inherits them, but needs the running cluster's recipients if it has its own URL.
func (v view) siteFlags(live declared.Archive) (added flags) {
	urls := destinations(v.passed.values("archive"))
	if v.site == nil || len(urls) == 0 {
		return nil
	}
	recipients := v.site.Archive.Recipients
	if v.passed.joins() {
		recipients = live.Recipients
	}
	if !v.passed.has("archive-recipient") {
		added = append(added, listSetting("archive-recipient", recipients))
	}
	voted := v.site.Archive.Votes != nil && *v.site.Archive.Votes
	if voted && !v.passed.joins() && !v.passed.has("archive-votes") && canVote(urls[0]) {
		added = append(added, systemd.Setting{Key: "archive-votes", Values: []string{"true"}})
	}
	return added
}

// canVote reports whether an archive's kind of store can be a voter.
func canVote(url string) bool { return !errors.Is(config.MayVote(url), config.ErrCannotVote) }

// withoutReplaced returns the databases of a site file without those that the --db flags name. A flag replaces only the
// database of the same name, so that the others keep their paths.
func (v view) withoutReplaced(databases, flags []string) []string {
	if v.site == nil {
		return databases
	}
	return slices.DeleteFunc(slices.Clone(databases), func(inherited string) bool {
		return slices.ContainsFunc(flags, func(given string) bool { return databaseName(given) == databaseName(inherited) })
	})
}

// databaseName returns the name in a value of --db.
func databaseName(text string) string {
	db, _ := config.ParseDatabase(text) // the plan reports an invalid value
	return db.Name
}
