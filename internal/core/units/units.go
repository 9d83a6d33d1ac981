// Package units parses durations, sizes and times as people type them. Flags, environment variables, the
// configuration file and HTTP parameters all use these parsers, so they accept the same spellings.
package units

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// maxInput is the maximum length, in bytes, of a text to parse. It does not apply to durations and integers
// that the standard library can parse.
const maxInput = 100

const day = 24 * time.Hour

// durationUnits maps the lowercase spellings of each unit, without a plural "s", to its length.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day,
	"w": 7 * day, "wk": 7 * day, "week": 7 * day,
}

// quantity matches a decimal number and its unit at the start of a text.
var quantity = lazyregexp.New(`^(\d+\.?\d*|\.\d+)\s*(\pL*)\s*`)

// calendarUnit matches months and years, which are rejected because their length varies. It includes "M",
// which means months in some programs and minutes in others.
var calendarUnit = lazyregexp.New(`^(M|(?i:mo|mon|months?|y|yrs?|years?))$`)

// errNoDuration is the error for a text that does not look like a duration at all.
var errNoDuration = errors.New("use a number with a unit, such as 500ms, 30s, 5min, 1h30m or 7d")

// ParseDuration parses a duration such as "500ms", "5min", "1h30m", "7d" or "30 days". It accepts everything
// that [time.ParseDuration] accepts. A day has 24 hours. Months and years are rejected.
func ParseDuration(text string) (time.Duration, error) {
	d, err := parseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("invalid duration %.100q: %w", text, err)
	}
	return d, nil
}

func parseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(text, "-")
	if rest == "" || len(rest) > maxInput {
		return 0, errNoDuration
	}
	var total time.Duration
	for rest != "" {
		m := quantity.FindStringSubmatch(rest)
		if m == nil {
			return 0, errNoDuration
		}
		rest = rest[len(m[0]):]
		if calendarUnit.MatchString(m[2]) {
			return 0, errors.New("months and years vary in length; use days, such as 30d, or min for minutes")
		}
		name := strings.ToLower(m[2])
		unit, ok := durationUnits[name]
		if !ok && len(name) > 2 {
			unit, ok = durationUnits[strings.TrimSuffix(name, "s")]
		}
		if !ok {
			return 0, errNoDuration
		}
		n, ok := scale(m[1], int64(unit))
		if !ok || time.Duration(n) > math.MaxInt64-total {
			return 0, errors.New("the limit is 290 years")
		}
		total += time.Duration(n)
	}
	if negative {
		total = -total
	}
	return total, nil
}

// sizeUnit matches a lowercase unit of size and captures its prefix.
var sizeUnit = lazyregexp.New(`^(?:bytes?|b|([kmgt])(?:b|i|ib)?)$`)

// ParseSize parses a number of bytes such as "1048576", "256MB" or "1.5 GiB". As in PostgreSQL, the
// multiplier between units is 1024, so MB and MiB are the same.
func ParseSize(text string) (int64, error) {
	trimmed := strings.TrimSpace(text)
	if n, err := strconv.ParseInt(trimmed, 0, 64); err == nil {
		return n, nil
	}
	invalid := fmt.Errorf("invalid size %.100q: use a number of bytes, or a unit as in 512KB, 256MB or 1GB", text)
	m := quantity.FindStringSubmatch(trimmed)
	if m == nil || m[0] != trimmed || len(trimmed) > maxInput {
		return 0, invalid
	}
	unit := sizeUnit.FindStringSubmatch(strings.ToLower(m[2]))
	if unit == nil {
		return 0, invalid
	}
	multiplier := int64(1)
	if unit[1] != "" {
		multiplier <<= 10 * (1 + strings.Index("kmgt", unit[1]))
	}
	n, ok := scale(m[1], multiplier)
	if !ok {
		return 0, fmt.Errorf("invalid size %q: the number is too large", text)
	}
	return n, nil
}

// scale multiplies a decimal number by unit exactly and rounds down. It reports false on overflow.
func scale(number string, unit int64) (int64, bool) {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	r.Mul(r, big.NewRat(unit, 1))
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Int64(), n.IsInt64()
}
