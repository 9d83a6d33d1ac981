//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/traits"
)

// checkSite describes the site file, and checks that the request is a join or a recovery. For a join, it also checks the
// peers, and returns what they report.
func (v view) checkSite(ctx context.Context) (live liveCluster, _ error) {
	v.introduceSite()
	if err := v.checkPurpose(); err != nil {
		return live, err
	}
	v.reportSource()
	if v.passed.joins() {
		return v.checkJoin(ctx)
	}
	v.reportOmitted(v.site.Archive.URLs, destinations(v.passed.values("archive")))
	v.reportVote()
	return live, nil
}

// introduceSite prints the facts by which an operator recognizes an outdated file. A join omits the file's archive, because
// the running cluster's applies.
func (v view) introduceSite() {
	site := v.site
	v.notef("%s was exported on %s at %s", v.request.Inherit, site.Source.Host, describeTime(site.Exported, time.Now()))
	show := func(label string, values []string) {
		if text := strings.Join(values, ", "); text != "" {
			v.notef("%s: %s", label, text)
		}
	}
	if !v.passed.joins() {
		show("archive", site.Archive.URLs)
		show("recipients", site.Archive.Recipients)
	}
	show("command", v.settings.get("exec"))
	show("job worker", v.settings.get("exec-primary"))
	show("directory", v.settings.get("exec-dir"))
	if !v.installed.fresh {
		v.notef("these settings replace those of this host's earlier setup")
	}
}

// checkPurpose returns an error unless the request explicitly asks to join as a voter with databases, or to recover.
func (v view) checkPurpose() error {
	join := asFlags("peers", cmp.Or(strings.Join(v.passed.values("peers"), ","), "HOST")) + " --token-file cluster.token --await"
	const ownCommand = "%s must not get the credentials and the application of a primary; copy cluster.token from a member's " +
		"data directory, and run:\n  lsnode setup %s"
	if isTrue(v.passed.values("witness")) {
		return UsageError{fmt.Errorf(ownCommand, "a witness", "--witness"+join)}
	}
	for _, role := range traits.With(traits.ReadReplica) {
		if isTrue(v.passed.values(role)) {
			databases := append(v.withoutReplaced(v.settings.withFlags(nil).get("db"), v.passed.values("db")), v.passed.values("db")...)
			options := asFlags("user", v.user) + asFlags("db", databases...) +
				asFlags("db-dir", v.settings.get("db-dir")...)
			if v.settings.enabled("db-dir-nested") {
				options += " --db-dir-nested"
			}
			return UsageError{fmt.Errorf(ownCommand, "a read replica", "--"+role+options+join)}
		}
	}
	if v.passed.has("bootstrap-expect") {
		return UsageError{errors.New("--bootstrap-expect does not apply to an existing cluster's file; " +
			"recover one host with --archive, and then add the others with --peers")}
	}
	if !v.passed.joins() && len(destinations(v.passed.values("archive"))) == 0 {
		return UsageError{fmt.Errorf("--inherit needs --peers or --archive; to add this host to the running cluster, pass --peers HOST; "+
			"only if all hosts are lost, pass%s; %s", v.site.archiveFlags(), health.RehearsalAdvice)}
	}
	return nil
}

// archiveFlags returns the flags for a recovery from the file's archive.
func (f *siteFile) archiveFlags() string {
	return cmp.Or(asFlags("archive", f.Archive.URLs...), " --archive URL")
}
