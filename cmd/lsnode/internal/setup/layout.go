//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// A site file is often months old. This file compares it with the running primary, so that a joining host neither stores
// a newer database where the application does not find it, nor runs an old release unnoticed. No difference fails a join.

// followPrimary reports how the primary differs from the site file. It returns the primary's paths for the databases that
// have no --db, as NAME=PATH.
func (v view) followPrimary(ctx context.Context, members []replication.Introduction) []string {
	layout := primaryLayout(ctx, v.token, members)
	if layout == nil {
		v.reportUnknownPaths(ctx, members)
		return nil
	}
	for _, warning := range v.releaseWarnings(*layout) {
		v.notef("warning: %s", warning)
	}
	account, err := v.findAccount()
	if err != nil { // the setup fails for that reason
		return nil
	}
	var taken []string
	for _, db := range v.withoutFlag(layout.Paths) {
		if err := v.checkUsable(ctx, account, db); err != nil {
			v.notef("warning: the file lacks database %s, and this host cannot use the primary's path: %v; "+
				"the application may not find that database here until you pass --db %[1]s=PATH", db.Name, err)
			continue
		}
		v.notef("the file lacks database %s; using the primary's path, %s", db.Name, db.Path)
		taken = append(taken, db.Name+"="+db.Path)
	}
	return taken
}

// primaryLayout returns the layout of the members' primary. It returns nil if that node does not respond, or is too old.
func primaryLayout(ctx context.Context, token string, members []replication.Introduction) *replication.Layout {
	hasLayout := func(m replication.Introduction) bool { return m.Layout != nil }
	if !slices.ContainsFunc(members, hasLayout) {
		var primaries []string
		for _, m := range members {
			if m.Primary != "" && !slices.Contains(primaries, m.Primary) {
				primaries = append(primaries, m.Primary)
			}
		}
		members = replication.Introduce(ctx, token, primaries)
	}
	if i := slices.IndexFunc(members, hasLayout); i >= 0 {
		return members[i].Layout
	}
	return nil
}

// siteDatabases returns the databases of the site file and of the --db flags.
func (v view) siteDatabases() (all []node.Database) {
	passed := v.passed.values("db")
	for _, text := range append(v.withoutReplaced(v.settings.stored("db"), passed), passed...) {
		if db, err := config.ParseDatabase(text); err == nil { // the plan reports an invalid value
			all = append(all, db)
		}
	}
	return all
}

// withoutFlag returns the databases among paths that neither the site file nor a flag names, sorted by name.
func (v view) withoutFlag(paths map[string]string) (missing []node.Database) {
	named := map[string]bool{}
	for _, db := range v.siteDatabases() {
		named[db.Name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		if !named[name] {
			missing = append(missing, node.Database{Name: name, Path: paths[name]})
		}
	}
	return missing
}

// checkUsable returns an error if a --db flag for db would fail the setup or the join.
func (v view) checkUsable(ctx context.Context, account systemd.User, db node.Database) error {
	if parsed, err := config.ParseDatabase(db.Name + "=" + db.Path); err != nil || parsed != db || !filepath.IsAbs(db.Path) {
		return fmt.Errorf("%q is not a valid path for --db", db.Path)
	}
	for _, other := range v.siteDatabases() {
		if filepath.Clean(other.Path) == filepath.Clean(db.Path) {
			return fmt.Errorf("%s is the file of database %s", db.Path, other.Name)
		}
	}
	if owner := pathowner.Get(db.Path); owner != "" && owner != v.requestedDataDir(v.installed, v.passed) && pathExists(owner) {
		return fmt.Errorf("the node in %s uses %s", owner, db.Path)
	}
	if err := cmp.Or(account.CheckDir(filepath.Dir(db.Path)), account.CheckWritable(db.Path)); err != nil {
		return err
	}
	if !v.settings.enabled("replace") && replication.CheckFileBeforeJoin(ctx, v.token, v.request.Peers, db) != nil {
		return errors.New(db.Path + " has other rows; move that file away, or pass --replace, which renames it")
	}
	return nil
}

// releaseWarnings describes each difference between this host's application and the primary's. A command may contain
// secrets that this host does not know, so a warning does not quote it.
func (v view) releaseWarnings(primary replication.Layout) (warnings []string) {
	for _, one := range []struct{ key, subject, theirs string }{
		{"exec", "command", primary.Exec}, {"exec-primary", "job worker", primary.ExecPrimary},
	} {
		if v.settings.value(one.key) != one.theirs {
			warnings = append(warnings, fmt.Sprintf("the primary %s has another %s than this host would; pass its --%s, or run %s there",
				primary.Node, one.subject, one.key, exportCommand))
		}
	}
	runsApplication := primary.Exec != "" || primary.ExecPrimary != ""
	if own := v.settings.value("exec-dir"); runsApplication && filepath.Clean(own) != filepath.Clean(primary.ExecDir) {
		warnings = append(warnings, fmt.Sprintf("the primary %s has another release directory than this host would; "+
			"install that release here, and pass%s", primary.Node, asFlags("exec-dir", primary.ExecDir)))
	}
	return warnings
}

// reportUnknownPaths warns of the members' databases that would go to this host's data directory.
func (v view) reportUnknownPaths(ctx context.Context, members []replication.Introduction) {
	if v.settings.value("db-dir") != "" {
		return
	}
	var addresses, names []string
	for _, m := range members {
		addresses = append(addresses, m.Address)
	}
	paths := map[string]string{}
	for _, peer := range replication.VisitPeers[api.NodeOverview](ctx, v.token, addresses, replication.MethodOverview, struct{}{}) {
		for _, db := range peer.Response.Databases {
			if db.Path != "" { // not a rejected entry of --db-dir
				paths[db.Name] = db.Path
			}
		}
	}
	for _, db := range v.withoutFlag(paths) {
		names = append(names, db.Name)
	}
	if len(names) > 0 {
		v.notef("warning: the file lacks the databases %s, and the primary does not report their paths; "+
			"the application may not find them here until you pass --db NAME=PATH for each", listNames(names))
	}
}

// maxNamedDatabases limits the databases in a message, because there can be thousands.
const maxNamedDatabases = 10

// listNames joins the first names, and counts the others.
func listNames(names []string) string {
	text := strings.Join(names[:min(len(names), maxNamedDatabases)], ", ")
	if more := len(names) - maxNamedDatabases; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
