package units

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// InWords spells out a duration in days, hours, minutes and seconds, as in "1 hour 30 minutes". It omits fractions of a second.
func InWords(d time.Duration) string {
	var words []string
	for _, unit := range []string{"day", "hour", "minute", "second"} {
		n := int64(d / durationUnits[unit])
		d %= durationUnits[unit]
		if n == 1 {
			words = append(words, "1 "+unit)
		} else if n > 1 {
			words = append(words, fmt.Sprintf("%d %ss", n, unit))
		}
	}
	return cmp.Or(strings.Join(words, " "), "less than a second")
}
