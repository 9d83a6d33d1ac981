package engine

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// The worker's authorizer allows every statement of a dump, and text that is not UTF-8 is preserved.
func TestDump(t *testing.T) {
	c := newClient(t)
	c.cursor("CREATE TABLE raw(k TEXT PRIMARY KEY)", "INSERT INTO raw VALUES(CAST(x'e9' AS TEXT))",
		"CREATE VIRTUAL TABLE box USING rtree(id, x0, x1)")
	got := c.post(hrana.FormDump, `{"requests":[]}`).Body.String()
	for _, want := range []string{`INSERT INTO "raw"(rowid,"k") VALUES(1,CAST(X'e9' AS TEXT));`, `INSERT INTO "box_node"`} {
		if !strings.Contains(got, want) || !strings.HasSuffix(got, "\nCOMMIT;\n") {
			t.Errorf("the dump is incomplete or lacks %s:\n%s", want, got)
		}
	}
}
