package daemon

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/dbname"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/walstream"
)

// commitTimeout limits how long a pool from [Running.Open] waits for a confirmation, if the context has no deadline.
const commitTimeout = 10 * time.Second

// Open implements node.Running.Open.
func (r *Running) Open(ctx context.Context, database string, options ...string) (*sql.DB, error) {
	db, err := r.open(ctx, database, options)
	if err != nil {
		return nil, fmt.Errorf("open database %s: %w", database, err)
	}
	return db, nil
}

func (r *Running) open(ctx context.Context, name string, options []string) (*sql.DB, error) {
	params, err := connectionParams(options)
	if err != nil {
		return nil, err
	}
	var source string
	err = r.await(ctx, func(n *Node) (missing, fatal error) {
		if err := n.checkOpenable(); err != nil {
			return err, nil
		}
		if d := n.databases.Known(name); d != nil && d.Progress.State().Served() {
			source = n.dataSource(name, d.Path, params)
			return nil, nil
		}
		if err := n.checkCanServe(name); err != nil {
			return nil, err
		}
		r.creating.Lock()
		defer r.creating.Unlock()
		return fmt.Errorf("this node does not serve %s yet", name), n.createIfAbsent(name, params)
	})
	if err != nil {
		return nil, err
	}
	base := confirm.EmbeddedDriver{Driver: poolDriver{}, Primary: r.isPrimary}
	wait := func(ctx context.Context) error { return r.awaitCommit(ctx, name) }
	db := sql.OpenDB(connector{driver: sqldriver.Wrap(base, wait), source: source})
	if err := db.PingContext(ctx); err != nil { // The driver checks the options only when it connects.
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

func (r *Running) isPrimary() bool { return r.node.Load().roles.Current() == cluster.RolePrimary }

// awaitCommit is the driver wrapper's callback for a pool from [Running.Open].
func (r *Running) awaitCommit(ctx context.Context, name string) error {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, commitTimeout)
		defer cancel()
	}
	if _, err := r.Sync(ctx, name); err != nil {
		return err
	}
	if confirm.FileOf(ctx).DiffersFrom(r.node.Load().commits.fileID(name)) {
		return fmt.Errorf("sync %s: the connection's file was replaced, so the database may lack the commit: %w", name, api.ErrUnconfirmed)
	}
	return nil
}

// checkCanServe returns an error if waiting for a database would be futile.
func (n *Node) checkCanServe(name string) error {
	state := n.cluster.State()
	_, _, nameErr := dbname.Encode([]string{name})
	possibleTenant := n.cfg.DBDir != "" && walstream.ValidName(name) && nameErr == nil
	switch {
	case n.cfg.Witness:
		return catalog.ErrWitness
	case !n.cfg.Takes(name):
		return fmt.Errorf("%w: Config.Take excludes it", api.ErrUnknownDatabase)
	case state.IsUnregistered(name):
		return fmt.Errorf("%w: it was unregistered; register it again", api.ErrUnknownDatabase)
	case state.IsRegistered(name), n.databases.Explicit(name), possibleTenant:
		return nil
	case n.cfg.DBDir != "":
		return fmt.Errorf("%w: use at most 64 letters, digits, hyphens, underscores and dots, and no leading dot", api.ErrUnknownDatabase)
	}
	return fmt.Errorf("%w: add it to Config.Databases", api.ErrUnknownDatabase)
}

// createIfAbsent creates a database's file if this node is primary and the database has never had content. The node
// then adopts the file, as if the application had created it.
func (n *Node) createIfAbsent(name string, params url.Values) error {
	term := n.roles.Session()
	if term == nil || n.roles.Reported() != api.RolePrimary {
		return nil
	}
	if term.Phase.Leaving() { // The file could stay behind on a follower.
		return nil
	}
	n.databases.Discover() // The file may exist with another extension.
	absent := !n.cluster.State().IsRegistered(name)
	if d := n.databases.Known(name); d != nil {
		absent = d.Progress.NotCreated()
	}
	if !absent {
		return nil
	}
	path, err := n.databases.Registry.Path(name)
	if err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && info.Size() > 0 {
		return nil
	}
	// Switching to WAL mode writes the header. Options such as _auto_vacuum take effect only before that.
	params = maps.Clone(params)
	params.Set("mode", "rwc")
	c, err := new(sqlite3.SQLiteDriver).Open(fileURI(path, params))
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return c.Close()
}

// dataSource returns the data source name for a pool's connections.
func (n *Node) dataSource(name, path string, params url.Values) string {
	if n.databases.IsTenant(name) && params.Get("mode") != "ro" {
		params = maps.Clone(params)
		params.Set("mode", "rw") // A forgotten pool must not bring a deleted tenant back.
	}
	return fileURI(path, params)
}

func fileURI(path string, params url.Values) string {
	return (&url.URL{Scheme: "file", Path: path, RawQuery: params.Encode()}).String()
}

// permittedValues restricts the connection parameters that could hide commits from the node, or lock it out.
var permittedValues = map[string][]string{
	"_journal_mode": {"wal"}, "_journal": {"wal"},
	"_locking_mode": {"normal"}, "_locking": {"normal"},
	"mode":      {"ro", "rw", "rwc"},
	"cache":     {"private"}, // A shared cache stays read-only after a promotion.
	"immutable": {"0", "false"},
	"nolock":    {"0", "false"},
	"vfs":       {"unix"},
}

// otherParams lists the remaining parameters of go-sqlite3 and SQLite. Both ignore unknown ones, so a misspelled
// "_foreign_keys" would silently leave the constraints unchecked.
var otherParams = []string{
	"_auth", "_auth_crypt", "_auth_pass", "_auth_salt", "_auth_user", "_auto_vacuum", "_busy_timeout", "_cache_size",
	"_case_sensitive_like", "_cslike", "_defer_fk", "_defer_foreign_keys", "_fk", "_foreign_keys",
	"_ignore_check_constraints", "_loc", "_mutex", "_query_only", "_recursive_triggers", "_rt", "_secure_delete",
	"_stmt_cache_size", "_sync", "_synchronous", "_timeout", "_txlock", "_vacuum", "_writable_schema", "modeof", "psow",
}

// connectionParams combines the options of [Running.Open] with the defaults. A parameter's last value applies.
func connectionParams(options []string) (url.Values, error) {
	params := url.Values{"_journal_mode": {"WAL"}, "_busy_timeout": {"5000"}}
	for _, option := range options {
		parsed, err := url.ParseQuery(strings.TrimPrefix(option, "?"))
		if err != nil {
			return nil, fmt.Errorf("parse option %q: %w", option, err)
		}
		for key, values := range parsed {
			value := values[len(values)-1]
			if value == "" { // The driver would ignore it.
				return nil, fmt.Errorf("option %s has no value; use KEY=VALUE", key)
			}
			permitted, restricted := permittedValues[key]
			if !restricted && !slices.Contains(otherParams, key) {
				return nil, fmt.Errorf("unknown option %s; use the parameters of github.com/mattn/go-sqlite3, such as _foreign_keys=on", key)
			}
			if restricted && !slices.Contains(permitted, strings.ToLower(value)) {
				return nil, fmt.Errorf("option %s=%s does not work with replication; remove it", key, value)
			}
			params.Set(key, value)
		}
	}
	return params, nil
}

// poolDriver opens the connections of a pool from [Running.Open].
type poolDriver struct{}

// Open implements [driver.Driver]. The option _auto_vacuum makes each new connection write the file's header. A read-only
// connection does without that option, because its file has the primary's setting.
func (poolDriver) Open(source string) (driver.Conn, error) {
	c, err := new(sqlite3.SQLiteDriver).Open(source)
	if e, _ := errors.AsType[sqlite3.Error](err); e.Code != sqlite3.ErrReadonly {
		return c, err
	}
	file, query, _ := strings.Cut(source, "?")
	params, _ := url.ParseQuery(query) // fileURI has encoded it
	params.Del("_auto_vacuum")
	params.Del("_vacuum")
	return new(sqlite3.SQLiteDriver).Open(file + "?" + params.Encode())
}

// connector opens connections without a globally registered driver.
type connector struct {
	driver driver.Driver
	source string
}

// Connect implements [driver.Connector].
func (c connector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.source) }

// Driver implements [driver.Connector].
func (c connector) Driver() driver.Driver { return c.driver }
