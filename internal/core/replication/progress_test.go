package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
)

func TestProgressMeterJudgesEachDatabase(t *testing.T) {
	var m progressMeter
	start := time.Now()
	for second, want := range [][]string{{"large"}, {"moving", "large"}, {"moving"}, {"moving"}} {
		got := m.observe([]health.Backlog{
			{Name: "moving", Steps: uint64(second)}, {Name: "stalled", Steps: 7}, {Name: "large", Steps: 7, DiskWork: 10e6},
		}, start.Add(time.Duration(second)*time.Second))
		if !slices.Equal(got, want) {
			t.Errorf("after %d s, %v advance, want %v", second, got, want)
		}
	}
}
