package stray

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

func TestDecide(t *testing.T) {
	const rows, fenced, unknown = dbfile.WritableRows, dbfile.FencedRows, dbfile.UnknownRows
	for name, c := range map[string]struct {
		facts  Facts
		want   Verdict
		atRisk bool
	}{
		"only a schema":             {Facts{Recent: true, StateCurrent: true}, Harmless, false},
		"a repeated signup":         {Facts{Content: rows, Recent: true, Registered: true, Member: true}, Superseded, true},
		"a mistaken join":           {Facts{Content: rows, Registered: true, StateCurrent: true}, Refused, false},
		"a signup on the primary":   {Facts{Content: rows, Recent: true, Opening: true, StateCurrent: true}, Adopting, true},
		"a late signup":             {Facts{Content: rows, Recent: true, Member: true, StateCurrent: true}, Stranded, true},
		"a cache":                   {Facts{Content: rows, Member: true, StateCurrent: true}, Local, false},
		"a cache on a new primary":  {Facts{Content: rows, Opening: true, StateCurrent: true}, Local, false},
		"a copy of a replica":       {Facts{Content: fenced, Recent: true, StateCurrent: true}, Local, false},
		"an unreadable file":        {Facts{Content: unknown, Recent: true, StateCurrent: true}, Unknown, true},
		"a signup, and no majority": {Facts{Content: rows, Recent: true}, Unknown, true},
		"a cache, and no majority":  {Facts{Content: rows}, Unknown, false},
	} {
		if got, atRisk := Decide(c.facts), c.facts.AtRisk(); got != c.want || atRisk != c.atRisk {
			t.Errorf("%s: got verdict %d, at risk %t; want %d, %t", name, got, atRisk, c.want, c.atRisk)
		}
	}
}

func TestFileIsRecentFromTheTermUntilAnHourAfterIt(t *testing.T) {
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	for last, want := range map[term]bool{
		{}:                                 false,
		{Began: ago(900)}:                  true,
		{Began: ago(900), Ended: ago(555)}: true,
		{Began: ago(900), Ended: ago(565)}: false,
		{Began: ago(400), Ended: ago(300)}: false,
		{Began: ago(400), Ended: ago(30)}:  true, // the file may have been moved into the directory
	} {
		if got := last.covers(ago(500)); got != want {
			t.Errorf("%+v: got %t", last, got)
		}
	}
}
