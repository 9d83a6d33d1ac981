package replay

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// compare restores the states after two transactions.
func (a archive) compare(before, after walstream.TXID) *Comparison {
	point := func(txid walstream.TXID) *restore.Point {
		plan, err := restore.NewSource(a.store, sqlarchive.Name).Plan(a.t.Context(), restore.Target{TXID: txid})
		testenv.Must(a.t, err)
		return &restore.Point{Store: a.store, Plan: plan}
	}
	c, err := NewComparison(a.t.TempDir())
	testenv.Must(a.t, err)
	a.t.Cleanup(func() { c.Close() })
	testenv.Must(a.t, c.RestoreBefore(a.t.Context(), point(before), restore.Options{}))
	testenv.Must(a.t, c.RestoreAfter(a.t.Context(), point(after), restore.Options{}))
	return c
}

func TestComparisonReportsTheNetDifference(t *testing.T) {
	a := newArchive(t, insert, insert, "failover", remove, "VACUUM", "resize")
	for _, c := range []struct {
		before, after walstream.TXID
		want          string
	}{
		{1, 3, "c1 c2"}, {1, 4, "c2"}, {3, 5, "d1"}, {3, 1, "d1 d2"}, {4, 5, ""}, {2, 2, ""},
	} {
		var events []string
		_, err := a.compare(c.before, c.after).Report(func(e rows.Event) error {
			events = append(events, fmt.Sprintf("%s%d", e.Op, e.Rowid))
			return nil
		})
		if got := strings.Join(events, " "); got != c.want || err != nil {
			t.Errorf("events from %d to %d = %q, %v, want %q", c.before, c.after, got, err, c.want)
		}
	}
	for _, c := range []*Comparison{a.compare(5, 6), a.compare(6, 5)} {
		if _, err := c.Report(nil); !strings.Contains(fmt.Sprint(err), "page size changed") {
			t.Errorf("Report() = %v, want an error about the page size", err)
		}
	}
}

func TestComparisonStoresEqualPagesOnce(t *testing.T) {
	c := newArchive(t, "INSERT INTO t(v) VALUES(zeroblob(500000))", insert, "snapshot").compare(2, 3)
	info, err := c.journal.Stat()
	testenv.Must(t, err)
	if info.Size() > 50_000 {
		t.Errorf("the second state occupies %d bytes, want at most 50000", info.Size())
	}
}
