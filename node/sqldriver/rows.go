package sqldriver

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"reflect"
)

// finishQuery completes a query with the effects e, for which the driver has returned r and err. It returns the rows of
// a read-only query unchanged, so that they stream.
//
// A writing query commits only when its result is exhausted or closed, and callers often ignore the errors of Next and
// Close. finishQuery therefore reads the whole result and waits for the commit, so that the query itself reports the
// outcome. That also reveals the errors of drivers that run a statement only when its first row is read.
func (c *conn) finishQuery(ctx context.Context, e effects, r driver.Rows, err error) (driver.Rows, error) {
	if e == (effects{}) {
		return r, c.checkReadOnly(ctx, e, err)
	}
	mayHaveCommitted := false
	if err == nil {
		r, err = buffer(r)
		// The statement makes its changes before its first row, and closing the remaining rows commits them.
		canceled := err != nil && errors.Is(err, ctx.Err())
		mayHaveCommitted = canceled && e.writes && !c.inTx && c.d.wait != nil
	}
	err = c.afterCommit(ctx, e, err)
	switch {
	case mayHaveCommitted:
		return nil, &Unconfirmed{Err: fmt.Errorf("the query was interrupted, possibly before its commit: %w", err)}
	case err != nil:
		return nil, err
	}
	return r, nil
}

// bufferedRows is the complete result of a statement that may write, such as INSERT … RETURNING.
type bufferedRows struct {
	names  []string
	types  []columnType
	unread [][]driver.Value
}

// buffer reads and closes r. It copies the column types first, because some drivers take them from the current row.
func buffer(r driver.Rows) (*bufferedRows, error) {
	b := &bufferedRows{names: r.Columns()}
	for i := range b.names {
		b.types = append(b.types, columnTypeOf(r, i))
	}
	var err error
	b.unread, err = readRows(r)
	closeErr := r.Close()
	return b, cmp.Or(err, closeErr)
}

// columnType holds the results of the driver's optional methods for one column.
type columnType struct {
	scanType         reflect.Type
	name             string
	nullable         bool
	length           int64
	precision, scale int64

	hasNullable, hasLength, hasPrecision bool
}

func columnTypeOf(r driver.Rows, i int) columnType {
	c := columnType{scanType: reflect.TypeFor[any]()}
	if t, ok := r.(driver.RowsColumnTypeScanType); ok {
		c.scanType = t.ColumnTypeScanType(i)
	}
	if t, ok := r.(driver.RowsColumnTypeDatabaseTypeName); ok {
		c.name = t.ColumnTypeDatabaseTypeName(i)
	}
	if t, ok := r.(driver.RowsColumnTypeNullable); ok {
		c.nullable, c.hasNullable = t.ColumnTypeNullable(i)
	}
	if t, ok := r.(driver.RowsColumnTypeLength); ok {
		c.length, c.hasLength = t.ColumnTypeLength(i)
	}
	if t, ok := r.(driver.RowsColumnTypePrecisionScale); ok {
		c.precision, c.scale, c.hasPrecision = t.ColumnTypePrecisionScale(i)
	}
	return c
}

// Columns implements [driver.Rows].
func (r *bufferedRows) Columns() []string { return r.names }

// Next implements [driver.Rows].
func (r *bufferedRows) Next(dest []driver.Value) error {
	if len(r.unread) == 0 {
		return io.EOF
	}
	copy(dest, r.unread[0])
	r.unread = r.unread[1:]
	return nil
}

// Close implements [driver.Rows].
func (r *bufferedRows) Close() error { return nil }

// ColumnTypeScanType implements [driver.RowsColumnTypeScanType].
func (r *bufferedRows) ColumnTypeScanType(i int) reflect.Type { return r.types[i].scanType }

// ColumnTypeDatabaseTypeName implements [driver.RowsColumnTypeDatabaseTypeName].
func (r *bufferedRows) ColumnTypeDatabaseTypeName(i int) string { return r.types[i].name }

// ColumnTypeNullable implements [driver.RowsColumnTypeNullable].
func (r *bufferedRows) ColumnTypeNullable(i int) (nullable, ok bool) {
	return r.types[i].nullable, r.types[i].hasNullable
}

// ColumnTypeLength implements [driver.RowsColumnTypeLength].
func (r *bufferedRows) ColumnTypeLength(i int) (length int64, ok bool) {
	return r.types[i].length, r.types[i].hasLength
}

// ColumnTypePrecisionScale implements [driver.RowsColumnTypePrecisionScale].
func (r *bufferedRows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.types[i].precision, r.types[i].scale, r.types[i].hasPrecision
}
