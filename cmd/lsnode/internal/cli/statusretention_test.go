package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestStatusSaysWhenHistoryExpires(t *testing.T) {
	t.Parallel()
	for days, want := range map[float64]string{30: "history expires after 30d\n", 36500: "history does not expire\n"} {
		var got strings.Builder
		var plain palette
		if writeRetention(&got, plain, &api.ArchiveRetention{Seconds: days * 86400}); got.String() != want {
			t.Errorf("a retention of %.0f days is shown as %q, want %q", days, &got, want)
		}
	}
}
