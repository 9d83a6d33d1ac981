package guard

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"
)

func newTestClient(t *testing.T) *Client {
	t.Helper()
	c, err := Open(Config{Node: "a", Timing: testTiming})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A guard that follows the journal and a guard that starts late both see every change, although the complete table
// is rarely written.
func TestChangesAreAppendedToTable(t *testing.T) {
	c, want := newTestClient(t), databaseSet{}
	for i := range 3000 {
		db := Database{Name: fmt.Sprint(i % 500), Path: strings.Repeat("x", 2000+i%7)}
		var err error
		if i%3 == 2 {
			err = c.Closed(db.Name)
			delete(want, db.Name)
		} else {
			err, want[db.Name] = c.Opening(db), db
		}
		if err != nil {
			t.Fatal(err)
		}
		if i%1001 == 0 {
			c.page.cached = tableReader{}
		}
		if i%7 != 0 {
			continue
		}
		v, err := c.page.read()
		if err != nil || len(v.table.Databases) != len(want) || !maps.Equal(c.page.cached.listed, want) {
			t.Fatalf("change %d: the guard sees %d databases, want %d: %v", i, len(v.table.Databases), len(want), err)
		}
	}
	if n := c.tables.number; n < 2 || n > 5 {
		t.Errorf("the complete table was written %d times, want 2 to 5", n)
	}
}

func TestRenewalDoesNotWaitForTable(t *testing.T) {
	c := newTestClient(t)
	c.tableMu.Lock()
	defer c.tableMu.Unlock()
	c.Lease(1, time.Hour)
	if got := c.page.get().deadline; got != time.Hour {
		t.Errorf("the deadline is %v", got)
	}
}
