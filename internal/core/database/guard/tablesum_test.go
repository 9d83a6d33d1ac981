package guard

import (
	"errors"
	"testing"
)

// A table that is read while the node rewrites it could name the wrong files to fence.
func TestTableWithAWrongChecksumIsRejected(t *testing.T) {
	c := newTestClient(t)
	if err := c.Opening(Database{Name: "app", Path: "/srv/app.db"}); err != nil {
		t.Fatal(err)
	}
	torn := c.tables.extent
	torn.sum++
	if err := new(tableReader).advance(c.page, torn); !errors.Is(err, errPage) {
		t.Errorf("got error %v", err)
	}
}
