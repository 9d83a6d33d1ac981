package main

import (
	"database/sql"
	"errors"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
)

// statement is an SQL statement with its arguments. All systems accept the placeholders $1, $2 and so on.
type statement struct {
	text string
	args []any
}

func stmt(text string, args ...any) statement { return statement{text, args} }

// store is a database. It is safe for concurrent use.
type store interface {
	// query returns all rows of a query.
	query(statement) ([][]any, error)
	// commit runs the statements in one transaction.
	commit(...statement) error
}

const (
	// sqliteOptions are the usual settings of a web application, with a cache of prepared statements.
	sqliteOptions = "?_journal_mode=wal&_synchronous=normal&_busy_timeout=5000&_txlock=immediate&_stmt_cache_size=32"
	// sqliteReaders is small, because a query never waits for another process.
	sqliteReaders = 4
	// serverConnections gives each of the benchmark's clients a connection to PostgreSQL or rqlite.
	serverConnections = 16
)

// openStore returns a store of the given kind. It does not connect yet.
func openStore(kind, source string) (store, error) {
	switch kind {
	case "sqlite":
		// With one connection for writes, they queue in the pool instead of sleeping in SQLite's busy handler.
		reads, readErr := openPool("sqlite3", source+sqliteOptions, sqliteReaders)
		writes, writeErr := openPool("sqlite3", source+sqliteOptions, 1)
		return sqlStore{reads, writes}, errors.Join(readErr, writeErr)
	case "postgresql":
		// By default, pgx prepares each statement once per connection.
		pool, err := openPool("pgx", source, serverConnections)
		return sqlStore{pool, pool}, err
	case "rqlite":
		return newRqliteStore(source), nil
	}
	return nil, errUsage
}

// openPool returns a pool that keeps all its connections open.
func openPool(driver, source string, size int) (*sql.DB, error) {
	db, err := sql.Open(driver, source)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	return db, nil
}

// sqlStore is a store on package database/sql.
type sqlStore struct{ reads, writes *sql.DB }

func (s sqlStore) query(q statement) ([][]any, error) {
	rows, err := s.reads.Query(q.text, q.args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	var result [][]any
	targets := make([]any, len(columns))
	for rows.Next() {
		row := make([]any, len(columns))
		for i := range row {
			targets[i] = &row[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		result = append(result, row)
	}
	return result, rows.Err()
}

func (s sqlStore) commit(all ...statement) error {
	tx, err := s.writes.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, one := range all {
		if _, err := tx.Exec(one.text, one.args...); err != nil {
			return err
		}
	}
	return tx.Commit()
}
