//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// replicatedDatabases returns the databases that the configuration file lists.
//
// Before the first "lsnode setup", the file may still list an example database, so databases that this node has
// never replicated are left out. Nothing is left out with --inherit, which copies a real list from another
// member.
func (v view) replicatedDatabases() []string {
	return slices.DeleteFunc(v.settings.stored("db"), func(text string) bool {
		db, err := config.ParseDatabase(text)
		if err != nil || !v.installed.fresh || v.inherited {
			return false
		}
		_, err = os.Stat(node.Config{DataDir: v.dataDir()}.StateDir(db.Name))
		return err != nil
	})
}

// mergeDatabases returns the existing databases (have) followed by the requested ones (want) that are new.
// It fails if a name would get a different path. An existing path gets a new name only if checkUnused accepts the old
// name, because dropping a replicated database deliberately requires "lsnode unregister".
func mergeDatabases(have, want []string, checkUnused func(name string) error) ([]string, error) {
	type entry struct {
		name  string
		index int
	}
	all := slices.Clone(have)
	paths := map[string]string{}   // by name
	existing := map[string]entry{} // by path
	for i, text := range have {
		if db, err := config.ParseDatabase(text); err == nil {
			paths[db.Name] = filepath.Clean(db.Path)
			existing[filepath.Clean(db.Path)] = entry{db.Name, i}
		}
	}
	for _, text := range want {
		db, err := config.ParseDatabase(text)
		if err != nil {
			return nil, UsageError{err}
		}
		path := filepath.Clean(db.Path)
		old, renames := existing[path]
		switch current, known := paths[db.Name]; {
		case current == path:
		case known:
			return nil,
				fmt.Errorf("database %s is at %s, not %s; setup does not move databases, so use the current path or another name",
					db.Name, current, db.Path)
		case renames:
			if err := checkUnused(old.name); err != nil {
				return nil, fmt.Errorf("cannot rename database %s to %s: %w; to keep its name, pass --db %s",
					old.name, db.Name, err, shellword.Quote(old.name+"="+db.Path))
			}
			all[old.index] = text
			delete(paths, old.name)
		default:
			all = append(all, text)
		}
		paths[db.Name] = path
		delete(existing, path) // a second name in one request is no rename, and fails the configuration's check
	}
	return all, nil
}

// Reasons why a database keeps its name.
var (
	errNameRegistered = errors.New("the cluster has registered the old name")
	errNameUnchecked  = errors.New("setup can check that the old name is unused only while this node runs with it and reaches the primary")
)

// checkNeverRegistered returns an error unless the running node shows that the cluster never had the named database.
func (v view) checkNeverRegistered(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	client, err := api.LocalClient(v.dataDir())
	if err != nil {
		return errNameUnchecked
	}
	overview, err := client.Overview(ctx)
	if err != nil {
		return errNameUnchecked
	}
	return checkNoHistory(overview, name)
}

// checkNoHistory returns an error unless the local node is waiting for the named database, and neither the primary nor
// another responding node has a transaction of it. A node does not list a database after "lsnode unregister".
func checkNoHistory(overview api.Overview, name string) error {
	isNamed := func(db api.Database) bool { return db.Name == name }
	hasHistory := func(db api.Database) bool { return isNamed(db) && strings.Trim(db.TXID, "0") != "" }
	primaryResponds := false
	for _, n := range overview.Nodes {
		if slices.ContainsFunc(n.Databases, hasHistory) {
			return errNameRegistered
		}
		primaryResponds = primaryResponds || n.Role == api.RolePrimary
	}
	if !primaryResponds || !slices.ContainsFunc(overview.Status.Databases, isNamed) {
		return errNameUnchecked
	}
	return nil
}
