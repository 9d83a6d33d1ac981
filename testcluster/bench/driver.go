package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

const (
	// driverTables is the size of the schema, which determines the cost of opening a connection.
	driverTables = 100
	// burstPause separates the bursts of reads, so that the primary commits between any two.
	burstPause = 25 * time.Millisecond
)

// driverReads compares the CPU time of a point read through package sqldriver with that of the plain driver, while the
// primary commits 100 times per second.
func (b *bench) driverReads(ctx context.Context) error {
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	primary, follower := c.Nodes[0].DB(testcluster.DatabaseName), c.Nodes[1].DB(testcluster.DatabaseName)
	if err := createDriverTables(primary); err != nil {
		return err
	}
	if err := waitEqual(ctx, c); err != nil {
		return err
	}
	writer, err := b.apps.Start("stamp", "--db", primary, "--rate", "100", "--every", "50ms")
	if err != nil {
		return err
	}
	defer writer.Kill()
	if err := waitReport(ctx, writer, func(r app.Report) bool { return r.Count > 10 }); err != nil {
		return err
	}
	for _, burst := range []int{1, 500} {
		if err := b.compareDrivers("a follower", follower, burst); err != nil {
			return err
		}
		if err := b.compareDrivers("the primary", primary, burst); err != nil {
			return err
		}
	}
	return nil
}

// poolConnector opens the connections of a pool without a registered driver.
type poolConnector struct {
	driver driver.Driver
	path   string
}

func (c poolConnector) Driver() driver.Driver { return c.driver }

func (c poolConnector) Connect(context.Context) (driver.Conn, error) {
	return c.driver.Open(c.path + "?_busy_timeout=5000&_journal_mode=WAL")
}

func createDriverTables(path string) error {
	script := "BEGIN IMMEDIATE;"
	for i := range driverTables {
		script += fmt.Sprintf("CREATE TABLE m%d(id INTEGER PRIMARY KEY, a TEXT NOT NULL, b TEXT, c TEXT); CREATE INDEX m%[1]d_a ON m%[1]d(a);", i)
	}
	db := sql.OpenDB(poolConnector{&sqlite3.SQLiteDriver{}, path})
	_, err := db.Exec(script + "INSERT INTO m0(id, a) VALUES(1, 'first'); COMMIT")
	return errors.Join(err, db.Close())
}

// compareDrivers alternates between a plain and a wrapped pool on one file.
func (b *bench) compareDrivers(host, path string, burst int) error {
	noWrites := func(context.Context) error { return errors.New("a read has waited for a commit") }
	var pools []*sql.DB
	for _, d := range []driver.Driver{&sqlite3.SQLiteDriver{}, sqldriver.Wrap(&sqlite3.SQLiteDriver{}, noWrites)} {
		db := sql.OpenDB(poolConnector{d, path})
		defer db.Close()
		if err := db.Ping(); err != nil {
			return err
		}
		pools = append(pools, db)
	}
	costs := make([][]float64, len(pools))
	err := b.shortRounds(len(pools), func(_, i int) error {
		cost, err := readCost(pools[i], burst, b.Time/shortRoundsFactor)
		costs[i] = append(costs[i], cost)
		return err
	})
	if err != nil {
		return err
	}
	name := fmt.Sprintf("CPU time of a read on %s, in bursts of %d", host, burst)
	b.add(medianFigure(name+", plain", "µs", costs[0]))
	b.add(ratioFigure(name+", wrapped ÷ plain", costs[1], costs[0]))
	return nil
}

// readCost reads in bursts for the given duration, and returns the mean CPU time of a read in microseconds.
func readCost(db *sql.DB, burst int, duration time.Duration) (float64, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var used time.Duration
	reads := 0
	for start := time.Now(); reads == 0 || time.Since(start) < duration; reads += burst {
		time.Sleep(burstPause)
		before := threadCPUTime()
		for range burst {
			if err := db.QueryRow("SELECT a FROM m0 WHERE id = ?", 1).Scan(new(string)); err != nil {
				return 0, fmt.Errorf("read a row: %w", err)
			}
		}
		used += threadCPUTime() - before
	}
	return used.Seconds() * 1e6 / float64(reads), nil
}

func threadCPUTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // cannot fail for this clock
	return time.Duration(t.Nano())
}
