package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const insertRow = "INSERT INTO t VALUES(1)"

// replica is a database with the table t, and a pool for it. It has a rollback journal, so that a test can set the fence
// mark in the file while no statement runs. The tests of package node use real promotions.
type replica struct {
	t     *testing.T
	path  string
	db    *sql.DB
	opens atomic.Int64 // connections, including probes
}

// withReplica runs a test in virtual time, with a fenced replica whose pool has the given options.
func withReplica(t *testing.T, options string, test func(t *testing.T, r *replica)) {
	synctest.Test(t, func(t *testing.T) {
		r := &replica{t: t, path: filepath.Join(t.TempDir(), "app.db")}
		plain, err := sql.Open("sqlite3", r.path+"?_sync=0")
		testenv.Must(t, err)
		_, err = plain.Exec("CREATE TABLE t(x)")
		testenv.Must(t, errors.Join(err, plain.Close()))
		r.fence()
		r.db = r.pool(r.countingDriver(), options)
		test(t, r)
	})
}

func (r *replica) countingDriver() driver.Driver {
	return &sqlite3.SQLiteDriver{ConnectHook: func(*sqlite3.SQLiteConn) error { r.opens.Add(1); return nil }}
}

func (r *replica) pool(d driver.Driver, options string) *sql.DB {
	db := sql.OpenDB(connector{Wrap(d, func(context.Context) error { return nil }), "file:" + r.path + "?_sync=0&" + options})
	r.t.Cleanup(func() { _ = db.Close() })
	return db
}

// commitMark sets the write version, and increments the change counter as a commit does.
func (r *replica) commitMark(mark byte) {
	data, err := os.ReadFile(r.path)
	testenv.Must(r.t, err)
	data[18] = mark
	changes := binary.BigEndian.Uint32(data[24:]) + 1
	binary.BigEndian.PutUint32(data[24:], changes)
	binary.BigEndian.PutUint32(data[92:], changes)
	file, err := os.OpenFile(r.path, os.O_WRONLY, 0)
	testenv.Must(r.t, err)
	_, err = file.Write(data)
	testenv.Must(r.t, errors.Join(err, file.Close()))
}

func (r *replica) fence() { r.commitMark(3) }

func (r *replica) promote() {
	time.Sleep(2 * markInterval)
	r.commitMark(1)
}

// fill leaves the given number of connections idle, after each has read.
func (r *replica) fill(count int) {
	r.db.SetMaxIdleConns(count)
	for range count {
		c := r.pin()
		defer c.Close()
		testenv.Must(r.t, readCount(c))
	}
}

func (r *replica) pin() *sql.Conn {
	c, err := r.db.Conn(r.t.Context())
	testenv.Must(r.t, err)
	return c
}

func (r *replica) wantRows(want int) {
	r.t.Helper()
	var got int
	if err := r.db.QueryRow("SELECT count(*) FROM t").Scan(&got); err != nil || got != want {
		r.t.Errorf("the table has %d rows (%v), want %d", got, err, want)
	}
}

// session is a pool or a pinned connection.
type session interface {
	BeginTx(context.Context, *sql.TxOptions) (*sql.Tx, error)
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryRowContext(context.Context, string, ...any) *sql.Row
}

func readCount(s session) error {
	return s.QueryRowContext(context.Background(), "SELECT count(*) FROM t").Scan(new(int))
}

func execute(s session, query string) error {
	_, err := s.ExecContext(context.Background(), query)
	return err
}

func transact(s session, query string) error {
	tx, err := s.BeginTx(context.Background(), nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.Exec(query); err != nil {
		return err
	}
	return tx.Commit()
}

func TestFirstWriteAfterAPromotionSucceeds(t *testing.T) {
	writes := map[string]func(*replica) error{
		"Exec":        func(r *replica) error { return execute(r.db, insertRow) },
		"transaction": func(r *replica) error { return transact(r.db, insertRow) },
		"RETURNING":   func(r *replica) error { return r.db.QueryRow(insertRow + " RETURNING x").Scan(new(int)) },
		"script":      func(r *replica) error { return execute(r.db, "BEGIN;"+insertRow+";COMMIT") },
		"BEGIN": func(r *replica) error {
			return errors.Join(execute(r.db, "BEGIN"), execute(r.db, insertRow), execute(r.db, "COMMIT"))
		},
		"a new Conn": func(r *replica) error { // like a migration tool
			c := r.pin()
			return errors.Join(readCount(c), transact(c, insertRow), c.Close())
		},
	}
	uses := map[string]func(*replica){
		"reads": func(r *replica) { r.fill(5) },
		"Ping":  func(r *replica) { testenv.Must(r.t, r.db.Ping()) },
		"Prepare": func(r *replica) {
			_, err := r.db.Prepare(insertRow)
			testenv.Must(r.t, err)
		},
	}
	for _, options := range []string{"", "_txlock=immediate&_stmt_cache_size=8"} {
		for useName, use := range uses {
			for writeName, write := range writes {
				t.Run(writeName+" after "+useName+" "+options, func(t *testing.T) {
					withReplica(t, options, func(t *testing.T, r *replica) {
						for round := range 2 {
							use(r)
							r.promote()
							testenv.Must(t, write(r))
							r.wantRows(round + 1)
							r.fence()
						}
					})
				})
			}
		}
	}
}

func TestSharedCacheRecoversFromAPromotion(t *testing.T) {
	withReplica(t, "cache=shared", func(t *testing.T, r *replica) {
		r.fill(2)
		r.promote()
		testenv.Must(t, transact(r.db, insertRow))
	})
}

func TestFollowerKeepsItsConnections(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		testenv.Must(t, execute(r.db, "CREATE TEMP TABLE session(x)"))
		for range 50 {
			testenv.Must(t, transact(r.db, "SELECT * FROM session, t"))
			time.Sleep(probeInterval)
		}
		if got := r.opens.Load(); got != 2 {
			t.Errorf("opened %d connections on an idle follower, want the pool's and one probe", got)
		}
	})
}

func TestBusyFollowerLimitsItsProbes(t *testing.T) {
	for name, firstWrite := range map[string]func(session, string) error{"Exec": execute, "transaction": transact} {
		t.Run(name, func(t *testing.T) {
			withReplica(t, "", func(t *testing.T, r *replica) {
				for range 3 * probeBurst {
					r.fence()
					testenv.Must(t, readCount(r.db))
				}
				if got := r.opens.Load(); got != 1+probeBurst {
					t.Errorf("opened %d connections, want the pool's and %d probes", got, probeBurst)
				}
				r.promote()
				testenv.Must(t, firstWrite(r.db, insertRow))
			})
		})
	}
}

func TestEmbeddedFollowerNeedsNoProbe(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		primary := false
		r.db = r.pool(confirm.EmbeddedDriver{Driver: r.countingDriver(), Primary: func() bool { return primary }}, "")
		for range 5 {
			r.fence()
			testenv.Must(t, transact(r.db, "SELECT * FROM t"))
		}
		if got := r.opens.Load(); got != 1 {
			t.Errorf("opened %d connections, want 1", got)
		}
		r.promote()
		primary = true
		testenv.Must(t, transact(r.db, insertRow))
	})
}

func TestProbeDoesNotCreateADeletedDatabase(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.fill(1)
		testenv.Must(t, os.Remove(r.path))
		testenv.Must(t, r.db.Ping())
		if _, err := os.Stat(r.path); err == nil {
			t.Error("the file exists again")
		}
	})
}

func TestPinnedConnKeepsReading(t *testing.T) {
	for name, change := range map[string]struct{ before, after func(*replica) }{
		"on a follower":     {(*replica).fence, (*replica).fence},
		"after a promotion": {(*replica).fence, (*replica).promote},
		"after a demotion":  {(*replica).promote, (*replica).fence},
	} {
		t.Run(name, func(t *testing.T) {
			withReplica(t, "", func(t *testing.T, r *replica) {
				change.before(r)
				r.fill(2)
				reader, writer := r.pin(), r.pin()
				defer reader.Close()
				defer writer.Close()
				change.after(r)
				testenv.Must(t, transact(reader, "SELECT * FROM t"))
				for range 2 {
					if err := execute(writer, insertRow); !isReadOnlyError(err) {
						t.Errorf("a write returned %v, want the read-only error", err)
					}
					testenv.Must(t, readCount(writer))
				}
			})
		})
	}
}

func TestImmediateTransactionReadsAfterADemotion(t *testing.T) {
	withReplica(t, "_txlock=immediate", func(t *testing.T, r *replica) {
		r.promote()
		r.fill(1)
		r.fence()
		testenv.Must(t, transact(r.db, "SELECT * FROM t"))
	})
}

func TestManualTransactionStaysOnItsConnection(t *testing.T) {
	for begin, end := range map[string]string{"BEGIN": "ROLLBACK", "SAVEPOINT s": "RELEASE s"} {
		withReplica(t, "", func(t *testing.T, r *replica) {
			r.fill(1)
			testenv.Must(t, execute(r.db, begin))
			r.promote()
			for range 2 {
				if err := execute(r.db, insertRow); !isReadOnlyError(err) {
					t.Errorf("a write after %s returned %v, want the read-only error", begin, err)
				}
			}
			testenv.Must(t, execute(r.db, end))
			r.wantRows(0)
			testenv.Must(t, transact(r.db, insertRow))
		})
	}
}

func TestRejectedScriptLeavesNoTransactionInThePool(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.fill(1)
		if err := execute(r.db, "BEGIN;"+insertRow+";COMMIT"); !isReadOnlyError(err) {
			t.Errorf("the script returned %v, want the read-only error", err)
		}
		testenv.Must(t, transact(r.db, "SELECT * FROM t"))
	})
}

func TestAttachedDatabaseRecoversFromAPromotion(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		attach := &sqlite3.SQLiteDriver{ConnectHook: func(c *sqlite3.SQLiteConn) error {
			_, err := c.Exec("ATTACH ? AS replica", []driver.Value{r.path})
			return err
		}}
		r.db = sql.OpenDB(connector{Wrap(attach, nil), ":memory:"})
		defer r.db.Close()
		r.fill(1)
		testenv.Must(t, transact(r.db, "SELECT * FROM t"))
		r.promote()
		testenv.Must(t, execute(r.db, insertRow))
	})
}

// A full pool would hand such a connection to a waiting writer, even for its last attempt.
func TestConnectionsInUseDuringAPromotionAreClosedOnTheirReturn(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.fill(3)
		first, second := r.pin(), r.pin()
		r.promote()
		testenv.Must(t, transact(r.db, insertRow))
		testenv.Must(t, errors.Join(first.Close(), second.Close()))
		if got := r.db.Stats().OpenConnections; got != 1 {
			t.Errorf("the pool has %d connections, want only the new one", got)
		}
	})
}
