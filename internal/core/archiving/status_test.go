package archiving

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
)

// A follower learns each archive destination's health from the current primary. Without a recent report for a
// destination, the follower shows "unknown". Reports are matched by URL, and the rest in order.
func TestVerdictNeedsEvidence(t *testing.T) {
	now, primary := time.Now(), state.Primary{Node: "n1", Epoch: 3}
	from := func(p state.Primary, age time.Duration, urls ...string) *verdicts {
		v := &verdicts{primary: p, at: now.Add(-age)}
		for _, url := range urls {
			v.Destinations = append(v.Destinations, verdict{ID: fanout.ID(url), State: api.ArchiveOK})
		}
		return v
	}
	for name, tt := range map[string]struct {
		received *verdicts
		count    int
		want     api.ArchiveState
	}{
		"recent":                      {from(primary, time.Second, "b", "a"), 2, api.ArchiveOK},
		"only one, named differently": {from(primary, 0, "b"), 1, api.ArchiveOK},
		"never received":              {nil, 1, api.ArchiveUnknown},
		"expired":                     {from(primary, verdictTTL+time.Second, "a"), 1, api.ArchiveUnknown},
		"of an earlier term":          {from(state.Primary{Node: "n1", Epoch: 2}, 0, "a"), 1, api.ArchiveUnknown},
		"primary has no archive":      {from(primary, 0), 1, api.ArchiveFailing},
		"primary lacks this one":      {from(primary, 0, "b"), 2, api.ArchiveFailing},
		"second, named differently":   {from(primary, 0, "c", "b"), 2, api.ArchiveOK},
	} {
		got := tt.received.forDestination([]string{"a", "b"}[:tt.count], 0, primary, now)
		if got.State != tt.want || (got.Reason != "") != (tt.want != api.ArchiveOK) {
			t.Errorf("%s: %+v, want %s", name, got, tt.want)
		}
	}
}

// The primary reports a non-empty database as archived only after it has seen the database in the store.
func TestPrimaryNeedsEvidence(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		status archiver.Status
		empty  bool
		want   api.ArchiveState
	}{
		"uploaded":              {archiver.Status{TXID: 5, Found: true}, false, api.ArchiveOK},
		"nothing to archive":    {archiver.Status{}, true, api.ArchiveOK},
		"first upload runs":     {archiver.Status{Transactions: 1, Since: now}, false, api.ArchiveUnknown},
		"only reported earlier": {archiver.Status{TXID: 5, Proven: 5}, false, api.ArchiveUnknown},
		"first check is queued": {archiver.Status{TXID: 5, Presumed: true}, false, api.ArchiveOK},
		"first upload hangs":    {archiver.Status{Transactions: 1, Since: now.Add(-time.Minute)}, false, api.ArchiveLagging},
		"first upload failed":   {archiver.Status{Err: errors.New("refused")}, false, api.ArchiveFailing},
	} {
		if _, got := primaryDatabaseStatus("app", tt.status, tt.empty, time.Second, now); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
	if got := (&access{epoch: 1}).verdict(2); got.State != api.ArchiveUnknown {
		t.Errorf("access in an earlier term: %+v", got)
	}
}
