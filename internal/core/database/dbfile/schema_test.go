package dbfile

import (
	"bytes"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func TestUndoRenewalRecoversOnlyTheSchemaVersion(t *testing.T) {
	before := sqlitefile.ReadonlyPage()
	sqlitefile.Normalise(before)
	for range 100 {
		renewed := slices.Clone(before)
		sqlitefile.RenewSchema(renewed)
		page := slices.Clone(renewed)
		if !undoRenewal(page, pagesum.Page(1, before)) || !bytes.Equal(page, before) {
			t.Fatalf("header %x was not restored to %x", renewed[:100], before[:100])
		}
		if page[200]++; undoRenewal(page, pagesum.Page(1, before)) {
			t.Fatalf("a change outside the header %x was accepted", before[:100])
		}
		before = renewed
	}
}
