package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"time"

	_ "github.com/mattn/go-sqlite3" // registers the "sqlite3" driver with database/sql
)

// notes accesses the notes database. Each call opens a new connection, because a connection that has read
// while the node was a follower stays read-only even after a promotion. A real application would limit the
// lifetime of its pooled connections instead.
type notes struct {
	path string
}

// note is one row of the notes table.
type note struct {
	ID   int64  `json:"id"`
	Node string `json:"node"` // the node that wrote the note
	At   string `json:"at"`
	Text string `json:"text"`
}

// schema creates the notes table on the first write.
const schema = `CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, node TEXT NOT NULL, at TEXT NOT NULL, text TEXT NOT NULL)`

func (n notes) open(mode string) (*sql.DB, error) {
	u := url.URL{Scheme: "file", Path: n.path, RawQuery: url.Values{"mode": {mode}, "_busy_timeout": {"5000"},
		"_txlock": {"immediate"}}.Encode()}
	db, err := sql.Open("sqlite3", u.String())
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1)
	return db, nil
}

// add inserts a note, creating the database if necessary. Call it only on the primary: SQLite rejects a write
// to a replica.
func (n notes) add(ctx context.Context, node, text string) (err error) {
	db, err := n.open("rwc")
	if err != nil {
		return fmt.Errorf("open %s: %w", n.path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, schema); err != nil {
		return fmt.Errorf("create table: %w", err)
	}
	at := time.Now().UTC().Format(time.RFC3339Nano)
	if _, err := tx.ExecContext(ctx, `INSERT INTO notes (node, at, text) VALUES (?, ?, ?)`, node, at, text); err != nil {
		return fmt.Errorf("insert: %w", err)
	}
	return tx.Commit()
}

// read returns the most recent notes, newest first. A non-empty text restricts the list to notes with that
// text. The count covers all notes in the table, but is 0 if the list comes back empty.
//
// If the replica does not exist yet, read returns no notes and leaves creating the file to lsnode.
func (n notes) read(ctx context.Context, newest int, text string) (count int64, list []note, err error) {
	if _, err := os.Stat(n.path); errors.Is(err, fs.ErrNotExist) {
		return 0, nil, nil
	}
	db, err := n.open("rw")
	if err != nil {
		return 0, nil, fmt.Errorf("open %s: %w", n.path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var tables int
	if err := db.QueryRowContext(ctx,
		`SELECT count(*) FROM sqlite_schema WHERE name = 'notes'`).Scan(&tables); err != nil || tables == 0 {
		return 0, nil, err
	}
	rows, err := db.QueryContext(ctx, `SELECT id, node, at, text, (SELECT count(*) FROM notes) FROM notes
		WHERE ?1 = '' OR text = ?1 ORDER BY id DESC LIMIT ?2`, text, newest)
	if err != nil {
		return 0, nil, fmt.Errorf("read notes: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var one note
		if err := rows.Scan(&one.ID, &one.Node, &one.At, &one.Text, &count); err != nil {
			return 0, nil, fmt.Errorf("read notes: %w", err)
		}
		list = append(list, one)
	}
	return count, list, rows.Err()
}
