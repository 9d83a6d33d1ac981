package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/testcluster"
)

// sqlImport compares the CPU time of "lsnode sql" for a dump with that of sqlite3 for a database in WAL mode.
func (b *bench) sqlImport(ctx context.Context) error {
	if err := requireTool("sqlite3"); err != nil {
		return err
	}
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{Size: 1})
	if err != nil {
		return err
	}
	defer c.Close()
	bare, err := b.plain("bare")
	if err != nil {
		return err
	}
	rows := b.orderRows() / 5
	if err := createOrders(bare, rows); err != nil {
		return err
	}
	dump := b.partPath("dump.sql")
	if _, err := dumpOrders(bare, dump).run(ctx); err != nil {
		return err
	}
	meter := b.newCPUMeter(c)
	sqlite := func() (float64, error) {
		cost, err := b.loadDump(ctx, cpuMeter{}, bare, dump, "sqlite3", "-bail", bare)
		return cost, errors.Join(err, execScript(bare, "DROP TABLE orders"))
	}
	lsnode := func() (float64, error) {
		cost, err := b.loadDump(ctx, meter, firstDB(c), dump, b.clientArgv(c, "sql", "--time", commandLimit.String())...)
		if err == nil { // the command waits until the node has logged the commit, so no work is left for the next round
			_, err = c.Nodes[0].Run(ctx, "sql", testcluster.DatabaseName, "DROP TABLE orders")
		}
		return cost, err
	}
	if err := execScript(bare, "DROP TABLE orders"); err != nil {
		return err
	}
	return b.compareCPU(cpuContender{name: "sqlite3", cost: sqlite},
		cpuContender{name: fmt.Sprintf("lsnode sql for a dump of %d statements", rows), cost: lsnode, most: 3})
}

// dumpOrders returns the command that writes a database's orders to a file of SQL.
func dumpOrders(db, file string) invocation {
	return invocation{argv: []string{"sqlite3", db, ".dump orders"}, stdout: file}
}

// loadDump measures a command that reads a dump of orders into db. A new dump of db must equal the original.
func (b *bench) loadDump(ctx context.Context, meter cpuMeter, db, dump string, argv ...string) (float64, error) {
	output := b.partPath("output")
	cost, err := meter.run(ctx, invocation{argv: argv, stdin: dump, stdout: output})
	if err != nil {
		return 0, err
	}
	if _, err := dumpOrders(db, output).run(ctx); err != nil {
		return 0, err
	}
	if read(output) != read(dump) {
		return 0, fmt.Errorf("check the rows: %s, the dump of %s, differs from %s", output, db, dump)
	}
	return cost, nil
}
