package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// describeTiming returns the line of "lsnode status" about the timing level, which determines how long
// leases and elections last. The line includes the reason for the level, if there is one.
func describeTiming(t api.Timing) string {
	mode := "auto"
	if t.Fixed {
		mode = "fixed"
	}
	text := fmt.Sprintf("timing %s (%s)   lease %v", printable(t.Level), mode,
		time.Duration(t.LeaseMS*float64(time.Millisecond)))
	if !t.Since.IsZero() {
		text += "   since " + t.Since.Local().Format(time.DateTime)
	}
	if t.Reason != "" {
		text += "   " + printable(t.Reason)
	}
	return text
}

// writeTimingChanges writes a table for "lsnode history", with one row for each change of the timing level
// (the length of leases and elections).
func writeTimingChanges(b *strings.Builder, p palette, changes []api.TimingChange) {
	if len(changes) == 0 {
		return
	}
	table := newTable(p, "EPOCH", "WHEN", "TIMING", "BEFORE", "CAUSE", "REASON")
	for _, c := range changes {
		table.row(strconv.FormatUint(c.Epoch, 10), c.At.Local().Format(time.DateTime), c.Level, c.Was, c.Cause, c.Reason)
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	b.WriteByte('\n')
}
