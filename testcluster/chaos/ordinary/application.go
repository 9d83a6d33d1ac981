package ordinary

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster/app"
)

const (
	applicationEnv = "LSNODE_ORDINARY_APP"
	schema         = `PRAGMA journal_mode=WAL; CREATE TABLE entry(id INTEGER PRIMARY KEY, body BLOB);
		CREATE TABLE counter(n); INSERT INTO counter VALUES(0); CREATE TABLE bulk(id INTEGER PRIMARY KEY, body BLOB)`
	migrationStep = 200 // the transaction that includes the migration
	writeInterval = 10 * time.Millisecond
	readLength    = 500 * time.Millisecond
)

// application has one writer and two readers. Its rows depend only on the number of its transactions.
type application struct {
	path      string
	megabytes int // size of the migration
	pool      *sql.DB
	errorLog  *os.File
	commits   atomic.Int64
}

// RunApplicationIfChild runs the application and exits, if [Run] has started this process. Call it first in main.
func RunApplicationIfChild() {
	if os.Getenv(app.EnvName) != "" { // the device of a slow disk
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	if os.Getenv(applicationEnv) == "" {
		return
	}
	if err := runApplication(os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func runApplication(args []string) (err error) {
	var a application
	flags := flag.NewFlagSet("application", flag.ContinueOnError)
	flags.StringVar(&a.path, "db", "", "database")
	flags.IntVar(&a.megabytes, "migration", 0, "megabytes")
	errorLog := flags.String("errors", "", "file that gets one line for each error")
	readOnly := flags.Bool("read-only", false, "run only the readers")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if a.errorLog, err = os.OpenFile(*errorLog, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644); err != nil {
		return err
	}
	defer a.errorLog.Close()
	if a.pool, err = connect(a.path); err != nil {
		return err
	}
	defer a.pool.Close()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { a.readLoop(ctx, 0) })
	wg.Go(func() { a.readLoop(ctx, readLength/2) })
	wg.Go(func() {
		for !*readOnly && backoff.Sleep(ctx, writeInterval) {
			a.record("write", a.write())
		}
	})
	reports := json.NewEncoder(os.Stdout)
	for err == nil && backoff.Sleep(ctx, 100*time.Millisecond) {
		err = reports.Encode(app.Report{Count: a.commits.Load()})
	}
	stop()
	wg.Wait()
	return errors.Join(err, reports.Encode(app.Report{Count: a.commits.Load(), Done: true}))
}

// connect uses Django's defaults for locking: deferred transactions and a busy timeout of five seconds.
func connect(path string) (*sql.DB, error) {
	return sql.Open("sqlite3", "file:"+path+"?_busy_timeout=5000&_txlock=deferred")
}

func (a *application) record(operation string, err error) {
	if err != nil {
		fmt.Fprintf(a.errorLog, "%s %s %s: %v\n", time.Now().Format(time.StampMilli), operation, a.path, err)
	}
}

// write commits the next transaction, which reads before it writes. Every fourth uses a connection of its own.
func (a *application) write() (err error) {
	step, db := a.commits.Load()+1, a.pool
	if step%4 == 0 {
		if db, err = connect(a.path); err != nil {
			return err
		}
		defer db.Close()
	}
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var previous []byte
	if err := tx.QueryRow("SELECT (SELECT body FROM entry ORDER BY id DESC LIMIT 1)").Scan(&previous); err != nil {
		return err
	}
	random, body := rand.NewChaCha8(sha256.Sum256(previous)), make([]byte, 100+step%900)
	_, _ = random.Read(body) // never fails
	_, err = tx.Exec("INSERT INTO entry VALUES(?, ?); UPDATE counter SET n = n + 1", step, body)
	if err == nil && step == migrationStep {
		err = a.migrate(tx, random)
	}
	if err == nil {
		err = tx.Commit()
	}
	if err == nil {
		a.commits.Store(step)
	}
	return err
}

func (a *application) migrate(tx *sql.Tx, random *rand.ChaCha8) error {
	_, err := tx.Exec("CREATE TABLE attachment(id INTEGER PRIMARY KEY, body BLOB); CREATE INDEX size ON entry(length(body))")
	body := make([]byte, 100_000)
	for i := 0; i < 10*a.megabytes && err == nil; i++ {
		_, _ = random.Read(body) // never fails
		_, err = tx.Exec("INSERT INTO attachment(body) VALUES(?)", body)
	}
	return err
}

// readLoop reads for seven of every ten seconds. Without the gaps, even plain SQLite could never restart its WAL.
func (a *application) readLoop(ctx context.Context, offset time.Duration) {
	for backoff.Sleep(ctx, offset+10*time.Millisecond) {
		for ctx.Err() == nil && time.Now().Unix()%10 < 7 {
			end := time.Now().Add(readLength)
			a.record("read", a.read(ctx))
			backoff.Sleep(ctx, time.Until(end))
		}
	}
}

// read checks that two tables agree across a long transaction.
func (a *application) read(ctx context.Context) error {
	tx, err := a.pool.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var counter, last int64
	if err := tx.QueryRow("SELECT n FROM counter").Scan(&counter); err != nil {
		return err
	}
	backoff.Sleep(ctx, readLength)
	if err := tx.QueryRow("SELECT coalesce(max(id), 0) FROM entry").Scan(&last); err != nil || last == counter {
		return err
	}
	return fmt.Errorf("the counter is %d, but the last entry is %d", counter, last)
}

// digest returns the number of transactions in a database, and a hash of the rows that the first ones wrote.
func digest(path string, first int64) (transactions int64, sum string, err error) {
	db, err := connect(path)
	if err != nil {
		return 0, "", err
	}
	defer db.Close()
	if err := db.QueryRow("SELECT count(*) FROM entry").Scan(&transactions); err != nil {
		return 0, "", err
	}
	rows, err := db.Query("SELECT id, body FROM entry WHERE id <= ? UNION ALL SELECT id, body FROM attachment", first)
	if err != nil {
		return transactions, "", err
	}
	defer rows.Close()
	hash := sha256.New()
	for rows.Next() {
		var id, body sql.RawBytes
		if err := rows.Scan(&id, &body); err != nil {
			return transactions, "", err
		}
		hash.Write(id)
		hash.Write(body)
	}
	return transactions, fmt.Sprintf("%x", hash.Sum(nil)), rows.Err()
}
