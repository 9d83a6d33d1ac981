package changelog

import (
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
)

// A narrower decides which of one table's rows in one chunk are [Event.Narrowed].
type narrower struct {
	table   *rows.Table
	omit    []bool // by column; nil if the reader needs whole rows
	started bool
	byRowid bool // the kind of the previous row's key
}

func newNarrower(t *rows.Table, filter Filter) *narrower {
	n := &narrower{table: t}
	if filter.MayOmit != nil {
		for _, c := range t.Columns {
			n.omit = append(n.omit, filter.MayOmit(t.Name, c.Name))
		}
	}
	return n
}

// next returns the columns to omit from the next row, or nil if that row must be whole.
func (n *narrower) next(row []rows.Value) []bool {
	byRowid := debezium.KeyedByRowid(n.table, row)
	likePrevious := n.started && byRowid == n.byRowid
	if n.started, n.byRowid = true, byRowid; !likePrevious {
		return nil
	}
	return n.omit
}

// omittedBytes returns the total length of the texts and blobs that are omitted from a row.
func omittedBytes(row []rows.Value, omit []bool) (total int) {
	for i, omitted := range omit {
		if omitted {
			total += len(row[i].Bytes)
		}
	}
	return total
}
