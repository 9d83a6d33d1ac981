package engine

// #include <stdlib.h>
// #include "connection.h"
import "C"

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	_ "github.com/mattn/go-sqlite3" // links in the SQLite library that this package calls through cgo
)

// conn is an SQLite connection with its cached statements. It is not safe for concurrent use.
type conn struct {
	c        *C.struct_connection
	path     string
	files    fileIDs // identifies the database, -wal and -shm files that were at path when the connection was opened
	readonly bool    // opened without write access

	cache    map[string]*stmt // keyed by SQL text
	settings settings         // the pragma values that the current or last client has set
	// schemaChecked is set once checkSchema has refreshed SQLite's cached schema. It is cleared each time a
	// client takes the connection from the pool.
	schemaChecked bool
	// discard is set if the connection must not be reused. The pool may set it while a request is running.
	discard atomic.Bool
	// idleSince is when the connection was last returned to the pool. Guarded by the pool's mutex.
	idleSince time.Time
}

// open opens an existing database file, read-only unless write is set.
func open(path string, write bool) (*conn, error) {
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	c := &conn{c: (*C.struct_connection)(C.calloc(1, C.sizeof_struct_connection)), path: path, readonly: !write,
		cache: map[string]*stmt{}}
	registerVFS()
	// Sorts and statement journals use files, unless the disk offers less room than the memory limit does.
	tempFiles := tempFits(int64(C.sqlite3_hard_heap_limit64(-1)))
	if rc := C.connection_open(c.c, name, cBool(write), maxValue, cBool(tempFiles)); rc != 0 {
		err := c.fail(rc)
		c.close()
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return c, nil
}

func cBool(b bool) C.int {
	if b {
		return 1
	}
	return 0
}

// close closes the connection, rolling back any open transaction.
func (c *conn) close() {
	for _, s := range c.cache {
		s.finalize()
	}
	C.connection_close(c.c)
	c.c, c.cache = nil, nil
}

// fail returns the error for an SQLite call that returned the result code rc. If the error concerns the file
// or the connection rather than the statement, fail marks the connection so that it is not reused.
func (c *conn) fail(rc C.int) error {
	e := &sqliteError{code: int(rc), message: "out of memory"}
	if c.c.db != nil && rc != codeNoMem {
		e.code, e.message = int(C.sqlite3_extended_errcode(c.c.db)), C.GoString(C.sqlite3_errmsg(c.c.db))
	}
	switch e.code & 0xff {
	case codeNoMem, codeIOErr, codeCorrupt, codeCantOpen, codeProtocol, codeNotADB:
		c.discard.Store(true)
	}
	return e
}

// exec runs SQL that comes from the engine rather than from a client. SQLite's authorizer callback does not
// check it.
func (c *conn) exec(sql string) error {
	text := C.CString(sql)
	defer C.free(unsafe.Pointer(text))
	if rc := C.connection_exec(c.c, text); rc != 0 {
		return c.fail(rc)
	}
	return nil
}

// queryInt returns the integer that a query yields.
func (c *conn) queryInt(sql string) (n int64, err error) {
	err = c.query(sql, func(row []any) error {
		n, _ = row[0].(int64)
		return nil
	})
	return n, err
}

func (c *conn) autocommit() bool { return c.c.autocommit != 0 }

// hasTemp reports whether a client may have changed the temp database, even if it has undone the change since.
func (c *conn) hasTemp() bool { return c.c.has_temp != 0 }

// tempOpen reports whether SQLite has opened the temp database. It stays open until the connection is closed.
func (c *conn) tempOpen() bool { return c.c.temp_open != 0 }

// holdsTemp reports whether the temp database contains anything that a client would miss. If in doubt, it returns
// true. SQLite's own tables do not count, because they cannot be dropped.
func (c *conn) holdsTemp() bool {
	return slices.ContainsFunc([]string{
		"SELECT EXISTS(SELECT 1 FROM temp.sqlite_schema WHERE name NOT GLOB 'sqlite_*')",
		"PRAGMA temp.user_version", "PRAGMA temp.application_id",
	}, func(sql string) bool {
		n, err := c.queryInt(sql)
		return n != 0 || err != nil
	})
}

// writing reports whether the connection holds SQLite's write lock.
func (c *conn) writing() bool { return c.c.writing != 0 }

// setDataVersion sets the value of PRAGMA data_version, unless a transaction still reads an earlier snapshot.
func (c *conn) setDataVersion(version int64) {
	if c.autocommit() || c.c.reading == 0 {
		c.c.data_version = C.int64_t(version)
	}
}

// fenced reports whether the connection was opened for writing but found the file fenced (marked read-only by
// the node). The connection then stays read-only, even after the fence is removed.
func (c *conn) fenced() bool { return !c.readonly && C.connection_read_only(c.c) != 0 }

// takeCommits returns the number of write transactions on the main database that have committed since the last call.
// It includes those that SQLite's WAL hook misses, because they changed nothing or the file is not in WAL mode.
//
// The node uses the count to decide whether to wait for durability before it responds, so no commit may be
// missed. A transaction that changes nothing may be a retry that has found the unconfirmed row of its first attempt.
func (c *conn) takeCommits() int {
	n := max(c.c.commits, c.c.committing)
	c.c.commits, c.c.committing = 0, 0
	return int(n)
}

// counters returns the current client's values of last_insert_rowid(), changes() and total_changes().
func (c *conn) counters() counters {
	return counters{rowID: int64(c.c.rowid), changes: int64(C.client_changes(c.c)), total: c.total()}
}

func (c *conn) rowID() int64 { return int64(c.c.rowid) }

// total returns the number of rows that the client has changed, including changes made by triggers.
func (c *conn) total() int64 { return int64(c.c.total + c.c.total_offset) }

// changes returns the number of rows changed by the connection's last INSERT, UPDATE or DELETE.
func (c *conn) changes() int64 { return int64(c.c.changes) }

// ownChanges makes the SQL function changes() return this connection's real count. Call it after an INSERT,
// UPDATE or DELETE, even if no row changed.
//
// Clients share pooled connections. When a client borrows a connection, the engine overrides changes() with the
// count from that client's previous request. ownChanges ends this override.
func (c *conn) ownChanges() { c.c.inherit_changes = 0 }

// restore loads a client's session (counters and pragma settings) into the connection, replacing the previous
// client's.
func (c *conn) restore(s session) error {
	c.schemaChecked = false
	C.connection_begin_client(c.c, C.int64_t(s.rowID), C.int64_t(s.changes), C.int64_t(s.total))
	if s.tempOpen && !c.tempOpen() {
		if err := c.exec("PRAGMA temp.user_version"); err != nil {
			return err
		}
	}
	if len(c.settings) == 0 && len(s.settings) == 0 {
		return nil
	}
	_, deferred := s.settings[deferForeignKeys]
	// Refresh the cached schema before setting defer_foreign_keys. A later refresh would run a transaction, and
	// SQLite resets that pragma whenever a transaction ends.
	if deferred {
		c.checkSchema()
	}
	for _, known := range knownSettings {
		value := s.settings.get(known)
		if value == c.settings.get(known) && (!deferred || known.name != deferForeignKeys) {
			continue
		}
		if known.name == foreignKeys {
			C.connection_foreign_keys(c.c, cBool(value != "0"))
			continue
		}
		if err := c.exec("PRAGMA " + known.name + " = '" + value + "'"); err != nil {
			c.discard.Store(true)
			return err
		}
		if known.name == busyTimeout {
			c.setBusyTimeout(value)
		}
	}
	c.settings = s.settings
	return nil
}

// save returns the client's counters and settings.
func (c *conn) save() (counters, settings) {
	if _, set := c.settings[deferForeignKeys]; set { // SQLite turns this setting off when a transaction ends.
		if on, err := c.queryInt("PRAGMA " + deferForeignKeys); err != nil {
			c.discard.Store(true)
		} else if on == 0 {
			c.settings = c.settings.without(deferForeignKeys)
		}
	}
	return c.counters(), c.settings
}

// noteSetting updates c.settings if the most recently prepared statement was a pragma that changes a setting.
// SQLite applies these pragmas when it compiles them, not when it runs them.
func (c *conn) noteSetting() {
	if c.c.setting < 0 {
		return
	}
	name, value := knownSettings[c.c.setting].name, C.GoString(&c.c.setting_value[0])
	switch name {
	case foreignKeys:
		if !c.autocommit() { // SQLite ignores PRAGMA foreign_keys in a transaction.
			return
		}
		value = strconv.Itoa(int(C.connection_foreign_keys(c.c, -1)))
	case busyTimeout:
		c.setBusyTimeout(value)
	case analysisLimit: // SQLite ignores an invalid value. Restoring that value would keep another client's limit.
		limit, err := c.queryInt("PRAGMA " + analysisLimit)
		if err != nil {
			c.discard.Store(true)
		}
		value = strconv.FormatInt(limit, 10)
	}
	c.settings = c.settings.with(name, value)
}

func (c *conn) setBusyTimeout(value string) {
	c.c.busy_ms = C.int(parseBusyTimeout(value).Milliseconds())
}

// limit interrupts statements that are still running after the duration d, until unlimit is called. The waited
// argument is the time already spent in the write queue, and is deducted from the busy timeout.
func (c *conn) limit(d, waited time.Duration) {
	C.connection_limit(c.c, C.int64_t(d.Milliseconds()+1), C.int(waited.Milliseconds()))
}

// unlimit removes the time limit set by [conn.limit], and reports whether a statement was found to exceed it.
func (c *conn) unlimit() (expired bool) {
	c.c.deadline, c.c.waited_ms = 0, 0
	return c.c.expired != 0
}

// watch makes the cancellation of ctx interrupt statements that run under a time limit.
//
// After stop returns, the connection can safely be closed or given to another client.
func (c *conn) watch(ctx context.Context) (stop func()) {
	canceled, done := (*int32)(unsafe.Pointer(&c.c.canceled)), make(chan struct{})
	unwatch := context.AfterFunc(ctx, func() {
		atomic.StoreInt32(canceled, 1)
		close(done)
	})
	return func() {
		if !unwatch() {
			<-done
			atomic.StoreInt32(canceled, 0)
		}
	}
}

// releaseMemory frees the connection's page cache.
func (c *conn) releaseMemory() { C.sqlite3_db_release_memory(c.c.db) }

// heapUsed returns the number of bytes that SQLite has allocated in this process.
func heapUsed() int64 { return int64(C.sqlite3_memory_used()) }

// setHeapLimit limits SQLite's allocations in this process. Page caches stop growing before the limit is
// reached, which leaves room for statements.
func setHeapLimit(bytes int64) {
	C.sqlite3_hard_heap_limit64(C.int64_t(bytes))
	C.sqlite3_soft_heap_limit64(C.int64_t(bytes / 2))
}

// compiledWith reports whether SQLite was built with a compile-time option.
func compiledWith(option string) bool {
	text := C.CString(option)
	defer C.free(unsafe.Pointer(text))
	return C.sqlite3_compileoption_used(text) != 0
}

// defaultBusyTimeout is how long a statement waits for a lock unless the client sets busy_timeout.
const defaultBusyTimeout = C.DEFAULT_BUSY_MS * time.Millisecond

// knownSettings lists the per-connection pragmas that a client may set, with their initial values. It is read
// from the table in authorize.c.
var knownSettings = func() (all []setting) {
	for s := C.setting_at(0); s.name != nil; s = C.setting_at(C.int(len(all))) {
		all = append(all, setting{name: C.GoString(s.name), initial: C.GoString(s.initial)})
	}
	return all
}()

// validSettingValue reports whether a client may set a pragma to the given value. The value must be a short
// word or integer.
func validSettingValue(value string) bool {
	text := C.CString(value)
	defer C.free(unsafe.Pointer(text))
	return !strings.Contains(value, "\x00") && C.setting_value_valid(text) != 0
}
