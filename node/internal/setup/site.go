//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/node/internal/traits"
)

// inheritSite replaces the settings of a host that has not joined by those of a site file. It returns the request with the
// token and the archive's settings for a join or a recovery. It changes nothing on disk.
func (s *Service) inheritSite(ctx context.Context, r Request, site *siteFile) (Request, error) {
	dataDir := cmp.Or(cmp.Or(r.values("data-dir")...), s.dataDir())
	cluster, err := node.ClusterOf(dataDir)
	if err != nil {
		return r, err
	}
	if cluster = cmp.Or(cluster, s.cluster); cluster != "" && cluster != site.Cluster {
		return r, fmt.Errorf("this host belongs to cluster %s, but %s describes cluster %s; to keep the host where it is, omit --inherit; "+
			"to move it, run \"systemctl stop lsnode\", stop the application, move %s away, and repeat the setup with --replace, "+
			"which renames its database files", cluster, r.Inherit, s.cli.Printable(site.Cluster), dataDir)
	}
	if s.member {
		s.notef("ignoring %s, because this host is already a member of that cluster; the other flags still apply", r.Inherit)
		return r, nil
	}
	r.Token, r.TokenIsNew = s.siteToken(r, site)
	if _, err := secure.ParseToken(r.Token); err != nil {
		return r, err
	}
	if err := s.replaceSettings(r, site.Settings); err != nil {
		return r, fmt.Errorf("apply the settings in %s: %w", r.Inherit, err)
	}
	s.site = site
	s.introduceSite(r)
	if err := s.checkPurpose(r); err != nil {
		return r, err
	}
	s.reportSource(r, site.Source)
	if r.joins() {
		return s.prepareJoin(ctx, r)
	}
	return s.prepareRecovery(r), nil
}

// joins reports whether the request names peers.
func (r Request) joins() bool { return len(r.values("peers")) > 0 }

// siteToken selects the token. An adoption gets a new one, because the file's may have been rotated after a leak.
func (s *Service) siteToken(r Request, site *siteFile) (token string, isNew bool) {
	adopts := isTrue(r.values("adopt-archive")) && !r.joins()
	switch {
	case r.Token != "" || !adopts:
		return cmp.Or(r.Token, site.Token), false
	case isTrue(s.values["adopt-archive"]) && s.token != "" && s.token != site.Token:
		return s.token, true // an earlier attempt may have claimed the archive with it
	}
	return node.NewToken(), true
}

// replaceSettings discards the installed settings, except the host's identity. Merging would keep the peers or the
// one-time flags of a failed attempt, and the keys that a corrected file has dropped.
func (s *Service) replaceSettings(r Request, shared sharedSettings) (err error) {
	edits := removals(siteOmittedKeys)
	overridden := slices.Concat(siteOmittedKeys, s.identityKeys())
	for _, one := range r.Settings { // a variable would win against the flag
		overridden = append(overridden, one.Key)
	}
	variables := shared.Environment
	if s.fresh { // the operator has written these, not an earlier attempt
		variables = append(s.environment.Variables(), variables...)
	}
	for _, key := range s.identityKeys() {
		if values := s.effective(key); len(values) > 0 && !r.sets(key) {
			edits = append(edits, systemd.Setting{Key: key, Values: values})
		}
	}
	if s.text, err = systemd.Edit(shared.Config, edits); err != nil {
		return err
	}
	s.environment = systemd.Environment{}
	shared.Environment = append(s.withoutSettings(variables, overridden), r.Environment...)
	return s.useShared(shared)
}

// withoutReplaced returns the databases of a site file without those that the --db flags name. A flag replaces only the
// database of the same name, so that the others keep their paths.
func (s *Service) withoutReplaced(databases, flags []string) []string {
	if s.site == nil {
		return databases
	}
	return slices.DeleteFunc(slices.Clone(databases), func(inherited string) bool {
		return slices.ContainsFunc(flags, func(given string) bool { return databaseName(given) == databaseName(inherited) })
	})
}

// databaseName returns the name in a value of --db.
func databaseName(text string) string {
	db, _ := node.ParseDatabase(text) // the plan reports an invalid value
	return db.Name
}

// introduceSite prints the facts by which an operator recognizes an outdated file.
func (s *Service) introduceSite(r Request) {
	site := s.site
	s.notef("%s was exported on %s at %s", r.Inherit, site.Source.Host, describeTime(site.Exported, time.Now()))
	show := func(label string, values []string) {
		s.notef("%s: %s", label, cmp.Or(strings.Join(values, ", "), "none"))
	}
	show("archive", site.Archive.URLs)
	show("recipients", site.Archive.Recipients)
	show("command", s.requested(r, "exec"))
	if worker := s.requested(r, "exec-primary"); len(worker) > 0 {
		show("job worker", worker)
	}
	if dir := s.requested(r, "exec-dir"); len(dir) > 0 {
		show("directory", dir)
	}
	if !s.fresh {
		s.notef("these settings replace those of this host's earlier setup")
	}
}

// notef prints one line that may quote a file or a setting, without control characters and secrets.
func (s *Service) notef(format string, values ...any) {
	s.cli.Messagef("%s\n", s.cli.Printable(systemd.Redact(fmt.Sprintf(format, values...), s.environment.Variables())))
}

// checkPurpose returns an error unless the request explicitly asks to join as a voter with databases, or to recover.
func (s *Service) checkPurpose(r Request) error {
	join := asFlags("peers", cmp.Or(strings.Join(r.values("peers"), ","), "HOST")) + " --token-file cluster.token --await"
	const ownCommand = "%s must not get the credentials and the application of a primary; copy cluster.token from a member's " +
		"data directory, and run:\n  lsnode setup %s"
	if isTrue(r.values("witness")) {
		return UsageError{fmt.Errorf(ownCommand, "a witness", "--witness"+join)}
	}
	for _, role := range traits.With(traits.ReadReplica) {
		if isTrue(r.values(role)) {
			databases := append(s.withoutReplaced(s.effective("db"), r.values("db")), r.values("db")...)
			flags := asFlags("user", cmp.Or(r.User, s.user, packageUser)) + asFlags("db", databases...) +
				asFlags("db-dir", s.requested(r, "db-dir")...)
			if isTrue(s.requested(r, "db-dir-nested")) {
				flags += " --db-dir-nested"
			}
			return UsageError{fmt.Errorf(ownCommand, "a read replica", "--"+role+flags+join)}
		}
	}
	if r.sets("bootstrap-expect") {
		return UsageError{errors.New("--bootstrap-expect does not apply to an existing cluster's file; " +
			"recover one host with --archive, and then add the others with --peers")}
	}
	if !r.joins() && len(destinations(r.values("archive"))) == 0 {
		return UsageError{fmt.Errorf("--inherit needs --peers or --archive; to add this host to the running cluster, pass --peers HOST; "+
			"only if all hosts are lost, pass%s", s.site.archiveFlags())}
	}
	return nil
}

// archiveFlags returns the flags for a recovery from the file's archive.
func (f *siteFile) archiveFlags() string {
	return cmp.Or(asFlags("archive", f.Archive.URLs...), " --archive URL")
}
