package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// The column writer names the host whose application wrote the row last.
const schema = `CREATE TABLE kv(k TEXT PRIMARY KEY, v TEXT, writer TEXT) WITHOUT ROWID; CREATE TABLE ballast(id INTEGER PRIMARY KEY, b)`

// statement returns the SQL of an operation, and its parameters. A swap that fails and an add that is repeated change
// no page, so they test write transactions that commit nothing.
func statement(o *model.Op, host string) (sql string, args []any) {
	const upsert = "INSERT INTO kv VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET writer = ?3, "
	args = []any{o.Key, o.Value, host}
	switch o.Kind {
	case model.Write:
		return upsert + "v = ?2 RETURNING v", args
	case model.Append:
		return upsert + "v = v || ?2 RETURNING v", args
	case model.Add:
		return upsert + "v = v || ?2 WHERE NOT instr(' ' || v, ' ' || ?2) RETURNING 'added'", args
	case model.Swap:
		return "UPDATE kv SET v = iif(v = ?3, ?2, v) WHERE k = ?1 RETURNING v", []any{o.Key, o.Value, o.Old}
	}
	return "SELECT v, writer FROM kv WHERE k = ?1", args[:1]
}

func openDatabase(path string) (*app.Conn, error) {
	return app.Open(path, app.Settings{Busy: 5 * time.Second})
}

// execFile runs SQL directly on a database file.
func execFile(path, sql string, args ...any) error {
	conn, err := openDatabase(path)
	if err != nil {
		return err
	}
	return errors.Join(conn.Exec(sql, args...), conn.Close())
}

// readRows returns the rows in a database file, by key.
func readRows(path string) (rows map[string]string, err error) {
	conn, err := openDatabase(path)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	var text []byte
	if err := conn.Row("SELECT json_group_object(k, v) FROM kv", &text); err != nil {
		return nil, fmt.Errorf("read the rows of %s: %w", path, err)
	}
	err = json.Unmarshal(text, &rows)
	return rows, err
}
