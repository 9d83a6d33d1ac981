package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

// proofSchema creates the tables for testing change data capture. They cover several kinds of primary key, a
// cascading delete and a trigger. The table "proof" stores a checksum of each of the other tables.
const proofSchema = `
CREATE TABLE IF NOT EXISTS proof(name TEXT PRIMARY KEY, sum INTEGER);
CREATE TABLE IF NOT EXISTS parent(id INTEGER PRIMARY KEY, v);
CREATE TABLE IF NOT EXISTS child(name TEXT PRIMARY KEY, parent REFERENCES parent ON DELETE CASCADE, v);
CREATE TABLE IF NOT EXISTS pair(a INTEGER, b TEXT, v, PRIMARY KEY(b, a)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS trail(v);
CREATE TRIGGER IF NOT EXISTS parent_trail AFTER UPDATE ON parent BEGIN INSERT INTO trail(v) VALUES(old.id); END`

// runProof makes random row and schema changes to test change data capture. Each transaction also stores
// the checksums of the test tables in [oracle.ProofTable] and adds a row to the table "register".
func runProof(ctx context.Context, r *run) error {
	return r.write(ctx, func(w *writer, seq int64) error {
		if err := w.exec("PRAGMA foreign_keys=ON"); err != nil {
			return err
		}
		return w.commit(seq, w.payload(20), func() error {
			script := proofSchema
			for range 1 + w.rng.IntN(4) {
				script += ";" + w.rowChange(seq)
			}
			if err := w.conn.Exec(script); err != nil {
				return err
			}
			return w.writeChecksums("parent", "child", "pair", "trail")
		})
	})
}

// rowChange returns random SQL that changes the rows or the schema of a test table.
func (w *writer) rowChange(seq int64) string {
	n := w.rng.IntN
	value := []string{"NULL", fmt.Sprint(n(100)), fmt.Sprint(w.rng.Int64()), `'it''s é"\'`,
		fmt.Sprintf("randomblob(%d)", 1+n(9000)), fmt.Sprintf("hex(randomblob(%d))", 1+n(300))}[n(6)]
	switch pick := n(100); {
	case pick < 20:
		return fmt.Sprintf("REPLACE INTO parent(id, v) VALUES(%d, %s)", n(12), value)
	case pick < 30:
		return fmt.Sprintf("UPDATE parent SET v = %s WHERE id %% 5 = %d", value, n(5))
	case pick < 35:
		return fmt.Sprintf("DELETE FROM parent WHERE id = %d", n(12))
	case pick < 55:
		return fmt.Sprintf("REPLACE INTO child SELECT 'c%d', id, %s FROM parent WHERE id = %d", n(20), value, n(12))
	case pick < 65:
		return fmt.Sprintf("UPDATE OR REPLACE child SET name = 'c%d' WHERE name = 'c%d'", n(20), n(20))
	case pick < 85:
		return fmt.Sprintf("REPLACE INTO pair VALUES(%d, 'p%d', %s)", n(4), n(5), value)
	case pick < 92:
		return fmt.Sprintf("DELETE FROM pair WHERE a = %d", n(4))
	case pick < 97:
		return "DELETE FROM trail"
	case pick < 99:
		return "DROP TABLE trail; CREATE TABLE trail(v)"
	}
	column := fmt.Sprintf("c%d_%d_%d", w.worker, seq, w.rng.Uint32())
	return fmt.Sprintf("ALTER TABLE trail ADD COLUMN %[1]s; UPDATE trail SET %[1]s = %[2]s WHERE v %% 2", column, value)
}

// writeChecksums stores the checksums of tables, as seen by the open transaction, in [oracle.ProofTable].
func (w *writer) writeChecksums(tables ...string) error {
	for _, table := range tables {
		sum, err := w.tableSum(table)
		if err == nil {
			err = w.exec("REPLACE INTO "+oracle.ProofTable+" VALUES(?, ?)", table, int64(sum))
		}
		if err != nil {
			return fmt.Errorf("write the checksum of %s: %w", table, err)
		}
	}
	return nil
}

func (w *writer) tableSum(table string) (sum uint32, err error) {
	rows, err := w.conn.Query("SELECT * FROM " + table)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, rows.Err(), rows.Close()) }()
	columns, err := rows.Columns()
	values, into := make([]any, len(columns)), make([]any, len(columns))
	for i := range values {
		into[i] = &values[i]
	}
	for err == nil && rows.Next() {
		err = rows.Scan(into...)
		row := map[string]any{}
		for i, column := range columns {
			row[column] = values[i]
		}
		sum += oracle.RowOf(row).Sum()
	}
	return sum, err
}
