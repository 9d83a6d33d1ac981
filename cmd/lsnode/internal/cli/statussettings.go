package cli

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node/api"
)

// writeRetention writes how long an archive destination retains history, and why that may be longer than set.
func writeRetention(b *strings.Builder, p palette, r *api.ArchiveRetention) {
	if r == nil {
		return
	}
	if r.Seconds >= units.Forever.Seconds() {
		b.WriteString("history does not expire\n")
	} else if r.Seconds > 0 {
		fmt.Fprintf(b, "history expires after %s\n", formatPeriod(r.Seconds))
	}
	for line := range strings.Lines(r.Note) {
		fmt.Fprintf(b, "%s: %s\n", p.paint(yellow, "retention"), printable(strings.TrimSuffix(line, "\n")))
	}
}

// formatPeriod formats a number of seconds in days if it is a whole number of them.
func formatPeriod(seconds float64) string {
	if days := seconds / 86400; days == math.Trunc(days) {
		return fmt.Sprintf("%.0fd", days)
	}
	return time.Duration(seconds * float64(time.Second)).String()
}
