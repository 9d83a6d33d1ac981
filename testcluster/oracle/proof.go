package oracle

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
)

// ProofTable names the table in which a writer stores, for each test table, the sum of [Row.Sum] over its
// rows. The writer updates it in the same transaction as those tables, so a consumer of the change stream
// can verify that it has received every change.
const ProofTable = "proof"

// Row maps column names to checksums of their values. NULL values are omitted, so a new column without a
// default does not change the Row of existing data.
type Row map[string]uint32

// RowOf returns the checksum of each non-NULL value, by column name. Integers, UTF-8 text and blobs have the
// same checksum whether they come from the SQLite driver or from a JSON change event.
func RowOf(values map[string]any) Row {
	row := Row{}
	for column, value := range values {
		if blob, is := value.([]byte); is {
			value = base64.StdEncoding.EncodeToString(blob)
		}
		if value != nil {
			row[column] = crc32.ChecksumIEEE(fmt.Append(nil, value))
		}
	}
	return row
}

// Sum returns the checksum of the whole row.
func (r Row) Sum() (sum uint32) {
	for column, value := range r {
		sum += crc32.ChecksumIEEE(fmt.Append(nil, column, "=", value))
	}
	// Hash the sum of the column checksums. Callers add up the results for all rows of a table. Without this
	// hash, their total would stay the same if two rows swapped a column value.
	return crc32.ChecksumIEEE(fmt.Append(nil, sum))
}
