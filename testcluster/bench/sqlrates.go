package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

const (
	sqlConnections = 16
	pointRows      = 1000 // rows in the table that the benchmark reads by primary key
	largeSchema    = 40   // extra tables in the large schema, each with one index
)

// sqlSystem is a cluster of three nodes that serves SQL over HTTP.
type sqlSystem struct {
	name        string
	read, write httpLoad // Request templates without bodies: read goes to a follower, and write to the primary.
	// body formats a request for a statement with integer arguments.
	body func(sql string, args ...int) string
}

// lsnodeSystem describes cluster c, whose first node is the primary.
func lsnodeSystem(c *testcluster.Cluster, token string) sqlSystem {
	path := "/db/" + testcluster.DatabaseName + "/v3/pipeline"
	return sqlSystem{
		name:  "lsnode",
		read:  httpLoad{address: c.Nodes[1].HTTP, path: path, token: token},
		write: httpLoad{address: c.Nodes[0].HTTP, path: path, token: token},
		body: func(sql string, args ...int) string {
			values := ""
			for i, arg := range args {
				if i > 0 {
					values += ","
				}
				values += fmt.Sprintf(`{"type":"integer","value":"%d"}`, arg)
			}
			return fmt.Sprintf(`{"requests":[{"type":"execute","stmt":{"sql":%q,"args":[%s]}},{"type":"close"}]}`, sql, values)
		},
	}
}

// rqliteSystem describes the rqlite cluster r. Reads use level=none, so that the follower responds without
// contacting the leader, as an lsnode follower does.
func rqliteSystem(r *rqlite) sqlSystem {
	return sqlSystem{
		name:  "rqlite",
		read:  httpLoad{address: r.addresses[len(r.addresses)-1], path: "/db/query?level=none"},
		write: httpLoad{address: r.addresses[0], path: "/db/execute"}, // The first node bootstraps the cluster and leads it.
		body: func(sql string, args ...int) string {
			values := ""
			for _, arg := range args {
				values += fmt.Sprint(",", arg)
			}
			return fmt.Sprintf("[[%q%s]]", sql, values)
		},
	}
}

// execute runs statements on the primary, one at a time.
func (s sqlSystem) execute(ctx context.Context, statements []string) error {
	load := s.write
	for _, sql := range statements {
		load.bodies = append(load.bodies, s.body(sql))
	}
	return load.sendAll(ctx)
}

// pointReads returns a load that reads single rows by primary key.
func (s sqlSystem) pointReads() httpLoad {
	load := s.read
	load.want = "name-"
	for id := range pointRows {
		load.bodies = append(load.bodies, s.body("SELECT id, name, n FROM point WHERE id = ?", id+1))
	}
	return load
}

// insertedTable creates the table of [sqlSystem.inserts].
const insertedTable = "CREATE TABLE inserted(id INTEGER PRIMARY KEY, n INTEGER)"

// inserts returns a load that inserts one row per request. Both lsnode and rqlite respond once the row is
// durable on a quorum.
func (s sqlSystem) inserts() httpLoad {
	load := s.write
	load.want, load.bodies = "last_insert", []string{s.body("INSERT INTO inserted(n) VALUES(?)", 1)}
	return load
}

// awaitReadable waits up to 30 seconds until the benchmark's rows have been replicated to the follower. It
// retries a query for the first row until the query succeeds.
func (s sqlSystem) awaitReadable(ctx context.Context) (err error) {
	load := s.pointReads()
	load.bodies = load.bodies[:1]
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		if err = load.sendAll(ctx); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}

// sqlRates measures point reads on a follower and durable inserts, first with a small schema and then with a
// large one. If -rqlited is set, rqlite is measured in alternating rounds.
func (b *bench) sqlRates(ctx context.Context, lsnode sqlSystem) error {
	systems := []sqlSystem{lsnode}
	if b.Rqlited == "" {
		b.skip("point reads and durable inserts, rqlite", "no rqlited binary: pass -rqlited PATH")
	} else {
		other, err := b.startRqlite(ctx, 3)
		if err != nil {
			return err
		}
		defer other.stop()
		systems = append(systems, rqliteSystem(other))
	}
	small := []string{
		insertedTable,
		"CREATE TABLE point(id INTEGER PRIMARY KEY, name TEXT, n INTEGER)",
		fmt.Sprintf("INSERT INTO point WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < %d) "+
			"SELECT i, 'name-' || i, i * 7 FROM c", pointRows),
	}
	var large []string
	for i := range largeSchema {
		large = append(large,
			fmt.Sprintf("CREATE TABLE extra%d(id INTEGER PRIMARY KEY, owner INTEGER NOT NULL, title TEXT, body TEXT, created TEXT)", i),
			fmt.Sprintf("CREATE INDEX extra%d_owner ON extra%[1]d(owner, created)", i))
	}
	for _, schema := range []struct {
		name       string
		statements []string
	}{{"small schema", small}, {"large schema", large}} {
		for _, s := range systems {
			if err := s.execute(ctx, schema.statements); err != nil {
				return fmt.Errorf("create %s in %s: %w", schema.name, s.name, err)
			}
			if err := s.awaitReadable(ctx); err != nil {
				return fmt.Errorf("read from a follower of %s: %w", s.name, err)
			}
		}
		if err := b.compareRates(ctx, "point reads on a follower, "+schema.name, systems, sqlSystem.pointReads, 1); err != nil {
			return err
		}
		if err := b.compareRates(ctx, "durable single-row inserts, "+schema.name, systems, sqlSystem.inserts, 1.5); err != nil {
			return err
		}
	}
	return nil
}

// compareRates measures the request rate of each system under the same load, in alternating rounds. The target
// argument is the lowest acceptable ratio of the first system's rate to the second's.
func (b *bench) compareRates(ctx context.Context, name string, systems []sqlSystem, load func(sqlSystem) httpLoad,
	target float64) error {
	rates := make([][]float64, len(systems))
	err := b.rounds(len(systems), func(_, i int) error {
		rate, err := load(systems[i]).run(ctx, sqlConnections, b.Time)
		rates[i] = append(rates[i], rate)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	for i, s := range systems {
		b.add(medianFigure(name+", "+s.name, "/s", rates[i]))
	}
	if len(systems) > 1 {
		b.add(ratioFigure(name+", lsnode ÷ rqlite", rates[0], rates[1], atLeast("ratio", target)))
	}
	return nil
}
