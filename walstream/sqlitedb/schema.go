package sqlitedb

// The application's SQLite may be a fork or a later release, and store a statement in the schema that this SQLite cannot
// parse. Replication copies pages and needs no schema, so a connection then skips such statements.
//
// SQLite does that if writable_schema is on. go-sqlite3 loads the schema before it applies that option or calls a hook,
// so an automatic extension sets the option earlier, on the connections whose URI requests it.

/*
typedef struct sqlite3 sqlite3;
int sqlite3_auto_extension(void (*)(void));
int sqlite3_db_config(sqlite3 *, int, ...);
const char *sqlite3_db_filename(sqlite3 *, const char *);
int sqlite3_uri_boolean(const char *, const char *, int);

#define DBCONFIG_WRITABLE_SCHEMA 1011
#define LENIENT_PARAMETER "lsnode_lenient"

static int make_lenient(sqlite3 *db, char **error, const void *api) {
	const char *name = sqlite3_db_filename(db, "main");
	if (!name || !*name || !sqlite3_uri_boolean(name, LENIENT_PARAMETER, 0)) {
		return 0;
	}
	return sqlite3_db_config(db, DBCONFIG_WRITABLE_SCHEMA, 1, (int *)0);
}

static int register_lenient(void) { return sqlite3_auto_extension((void (*)(void))make_lenient); }
*/
import "C"

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// SchemaError returns the error with which the most recently opened connection failed to parse a statement in the
// schema, or nil. The cause is syntax from another SQLite, or damage; only a checksum can tell them apart. Snapshots and
// checkpoints work regardless.
func (db *DB) SchemaError() error {
	if err := db.schemaErr.Load(); err != nil {
		return *err
	}
	return nil
}

// dialAnySchema opens a connection even if the schema is unparsable, and updates [DB.SchemaError].
func (db *DB) dialAnySchema() (*Conn, error) {
	c, err := dial(db.realPath, db.busyTimeout)
	if isUnparsable(err) {
		c, err = db.dialLenient(err)
	}
	if err != nil {
		return nil, err
	}
	db.schemaErr.Store(new(c.schemaErr))
	return c, nil
}

// dialLenient opens a connection that skips the unparsable statements which have caused schemaErr.
func (db *DB) dialLenient(schemaErr error) (*Conn, error) {
	if code := C.register_lenient(); code != 0 { // SQLite ignores a repeated registration
		return nil, fmt.Errorf("register an extension: %w", sqlite3.ErrNo(code))
	}
	c, err := dial(db.realPath, db.busyTimeout, C.LENIENT_PARAMETER+"=1")
	if err != nil {
		return nil, err
	}
	c.schemaErr = schemaErr
	return c, nil
}

// dialFirst opens the connection of [Open]. It accepts an unparsable schema only in WAL mode, because such a database
// cannot be converted.
func (db *DB) dialFirst() (*Conn, error) {
	if !db.foundInWALMode {
		return dial(db.realPath, db.busyTimeout)
	}
	// If the only connection fails to parse the schema, it checkpoints and deletes the WAL, which is the evidence for
	// commits that have not been captured. The shared lock prevents that.
	if locked, _ := sqlitefile.TryLock(db.main, sharedFirst, sharedSize, false); locked {
		c, err := db.dialAnySchema()
		_ = sqlitefile.Unlock(db.main, sharedFirst, sharedSize) // Close releases the lock at the latest
		if err == nil {
			return c, nil
		}
	}
	// Without that lock, SQLite can wait for another process's lock, and roll back a journal.
	return db.dialAnySchema()
}

// isUnparsable reports whether SQLite has rejected the text of a statement in the schema. It returns false for the
// inconsistencies that no SQLite writes.
func isUnparsable(err error) bool {
	e, _ := errors.AsType[sqlite3.Error](err)
	if e.Code != sqlite3.ErrCorrupt || !strings.HasPrefix(e.Error(), "malformed database schema (") {
		return false
	}
	_, cause, _ := strings.Cut(e.Error(), ") - ")
	damaged := cause == "" || cause == "invalid rootpage" || cause == "orphan index" || strings.HasSuffix(cause, " already exists")
	return !damaged
}
