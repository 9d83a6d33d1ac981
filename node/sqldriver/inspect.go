package sqldriver

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/internal/core/confirm"
)

// This file queries a connection's own state. It uses only SQL, which is all that the wrapped drivers have in common.

// inspect runs a query with a short result on the driver's connection, and returns the rows. It prepares the query each
// time, so that no statement cache can return an earlier compilation.
func inspect(ctx context.Context, c driver.Conn, query string) ([][]driver.Value, error) {
	s, err := c.Prepare(query)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	q, ok := s.(driver.StmtQueryContext)
	if !ok {
		return nil, fmt.Errorf("query: %T does not support contexts", s)
	}
	r, err := q.QueryContext(context.WithoutCancel(ctx), nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return readRows(r)
}

// readRows returns all remaining rows.
func readRows(r driver.Rows) (all [][]driver.Value, err error) {
	columns := len(r.Columns()) // Drivers may rely on a call of Columns before Next.
	for {
		row := make([]driver.Value, columns)
		if err := r.Next(row); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		for i, v := range row {
			if blob, ok := v.([]byte); ok {
				row[i] = bytes.Clone(blob) // The driver may reuse its buffer.
			}
		}
		all = append(all, row)
	}
}

// counter returns the integer that a query yields, or nil if the query fails.
func counter(ctx context.Context, c driver.Conn, query string) driver.Value {
	rows, err := inspect(ctx, c, query)
	if err != nil || len(rows) == 0 {
		return nil
	}
	if n, ok := rows[0][0].(int64); ok {
		return n
	}
	return nil
}

// mainFile returns the file of the connection's main database. It returns the zero value for a database in memory.
func mainFile(ctx context.Context, c driver.Conn) confirm.File {
	const fileColumn = 2
	rows, err := inspect(ctx, c, "PRAGMA database_list")
	if err != nil || len(rows) == 0 {
		return confirm.File{}
	}
	path, _ := rows[0][fileColumn].(string)
	return confirm.File{ID: confirm.FileID(path), Path: path}
}

// markedReadOnly reports whether SQLite has marked the connection's main database read-only. SQLite then compiles BEGIN
// IMMEDIATE without a write lock. The check takes no lock and does not read the file.
func markedReadOnly(ctx context.Context, c driver.Conn) (bool, error) {
	const opcodeColumn, writeFlagColumn = 1, 3
	program, err := inspect(ctx, c, "EXPLAIN BEGIN IMMEDIATE")
	if err != nil {
		return false, err
	}
	for _, instruction := range program {
		if instruction[opcodeColumn] == "Transaction" { // The main database comes first.
			return instruction[writeFlagColumn] == int64(0), nil
		}
	}
	return false, errors.New("SQLite has compiled BEGIN IMMEDIATE without a transaction")
}

// inTransaction reports whether a transaction is open, by trying to start one. A deferred transaction without
// statements takes no lock.
func inTransaction(ctx context.Context, c driver.Conn) bool {
	if _, err := inspect(ctx, c, "BEGIN"); err != nil {
		return true
	}
	_, err := inspect(ctx, c, "COMMIT")
	return err != nil
}
