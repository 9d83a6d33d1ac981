package catalog

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

func TestInUseFirst(t *testing.T) {
	now, place := time.Unix(1e9, 0), walstream.WALPosition{Frame: 1}
	logs := map[string]walstream.Header{
		"an hour ago":    {Kind: walstream.KindPages, WAL: place, Time: now.Add(-time.Hour)},
		"by a failover":  {Kind: walstream.KindEpoch, WAL: place, Time: now},
		"by lsnode":      {Kind: walstream.KindPages, Time: now},
		"just now":       {Kind: walstream.KindPages, WAL: place, Time: now},
		"within seconds": {Kind: walstream.KindPages, WAL: place, Time: now.Add(-9 * time.Second)},
	}
	last := func(name string) (walstream.Header, bool) { h, ok := logs[name]; return h, ok }
	got := InUseFirst([]string{"an hour ago", "by a failover", "by lsnode", "just now", "never", "within seconds"}, last, now)
	want := []string{"just now", "within seconds", "an hour ago", "by a failover", "by lsnode", "never"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
