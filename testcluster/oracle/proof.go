package oracle

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
)

// ProofTable is the table in which a writer keeps, for other tables by their names, the sum of [Row.Sum] over all rows.
// It changes in the same transactions as they do, so who is only told of changes can check that it has them all.
const ProofTable = "proof"

// Row has the checksums of a row's values, by column. NULL counts as no column, so that adding one changes no row.
type Row map[string]uint32

// RowOf returns the same for values as SQLite's driver gives them and as events have them in JSON.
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
	return crc32.ChecksumIEEE(fmt.Append(nil, sum)) // else two rows could swap values unseen
}
