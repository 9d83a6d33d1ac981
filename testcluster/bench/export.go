package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/testcluster"
)

const selectOrders = "SELECT * FROM orders"

// sqlExport compares the CPU time of "lsnode sql" for a large result with that of sqlite3, in each format.
func (b *bench) sqlExport(ctx context.Context) error {
	if err := requireTool("sqlite3"); err != nil {
		return err
	}
	c, err := b.startWithOrders(ctx, b.orderRows())
	if err != nil {
		return err
	}
	defer c.Close()
	meter := b.newCPUMeter(c)
	for _, format := range []struct {
		name, mode string
		flags      []string
	}{
		{"a table", "-column", nil},
		{"CSV", "-csv", []string{"--csv"}},
		{"CSV for a spreadsheet", "-csv", []string{"--spreadsheet"}},
		{"JSON", "-json", []string{"--json"}},
	} {
		argv := b.clientArgv(c, "sql", append(format.flags, selectOrders)...)
		err := b.compareCPU(b.sqliteExport(ctx, c, format.mode), cpuContender{
			name: fmt.Sprintf("lsnode sql for %d rows as %s", b.orderRows(), format.name),
			cost: b.export(ctx, meter, invocation{argv: argv}), most: 5,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// changesExport compares the CPU time of "lsnode changes --from start" for a large table with that of sqlite3.
func (b *bench) changesExport(ctx context.Context) error {
	if err := requireTool("sqlite3"); err != nil {
		return err
	}
	c, err := b.startWithOrders(ctx, b.orderRows(), "--changes", testcluster.DatabaseName)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := awaitChangeLog(ctx, c.Nodes[0], 0); err != nil {
		return err
	}
	meter, name := b.newCPUMeter(c), fmt.Sprintf("lsnode changes for %d rows as ", b.orderRows())
	text := invocation{argv: b.clientArgv(c, "changes", "--from", "start"), until: "these were all rows"}
	json := invocation{argv: b.clientArgv(c, "changes", "--from", "start", "--json"), until: `"complete"`}
	return b.compareCPU(b.sqliteExport(ctx, c, "-json"),
		cpuContender{name: name + "text", cost: b.export(ctx, meter, text), most: 5},
		cpuContender{name: name + "JSON", cost: b.export(ctx, meter, json), most: 3})
}

// clientArgv returns the command line of an lsnode command for the first node's database.
func (b *bench) clientArgv(c *testcluster.Cluster, command string, args ...string) []string {
	return slices.Concat([]string{b.binary, command, "--data-dir", c.Nodes[0].DataDir, testcluster.DatabaseName}, args)
}

// sqliteExport returns the baseline in which sqlite3 prints the first node's orders in the given mode.
func (b *bench) sqliteExport(ctx context.Context, c *testcluster.Cluster, mode string) cpuContender {
	command := invocation{argv: []string{"sqlite3", mode, firstDB(c), selectOrders}}
	return cpuContender{name: "sqlite3 " + mode, cost: b.export(ctx, cpuMeter{}, command)}
}

// export returns a function that measures a command, which must print all orders in sequence.
func (b *bench) export(ctx context.Context, meter cpuMeter, command invocation) func() (float64, error) {
	command.stdout = b.partPath("output")
	return func() (float64, error) {
		cost, err := meter.run(ctx, command)
		if err != nil {
			return 0, err
		}
		return cost, checkOrdersFile(command.stdout, b.orderRows())
	}
}
