package changelog

import (
	"slices"
	"testing"
)

// TestSplitLists checks how a client's list of tables is parsed. "a,b" means two tables, but "sales, 2025"
// stays whole because the database has a table of that name.
func TestSplitLists(t *testing.T) {
	w := newFixture(t)
	w.Commit(`CREATE TABLE a(v); CREATE TABLE b(v); CREATE TABLE "sales, 2025"(v)`, false)
	f, _ := w.startFeed(t.TempDir())
	c := newConsumer(t)
	c.last = Start
	c.read(f, Filter{}, nth(1, Complete))
	got := f.SplitLists([]string{"a,b", "sales, 2025", "c"})
	if want := []string{"a", "b", "sales, 2025", "c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Like SQLite, a filter ignores the case of ASCII letters only.
func TestFilterFoldsOnlyASCII(t *testing.T) {
	for table, same := range map[string]bool{"Äb": true, "ÄB": true, "äb": false} {
		names := []string{"Äb"}
		if (Filter{Tables: names}).Wants(table) != same || (Filter{Exclude: names}).Wants(table) == same {
			t.Errorf("%s: want a match with %s to be %t", table, names[0], same)
		}
	}
}
