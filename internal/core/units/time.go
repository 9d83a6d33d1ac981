package units

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// errNoTime is the error for text that matches no supported time format.
var errNoTime = errors.New(`use "2006-01-02 15:04:05" with an optional offset such as +01:00 or Z, or a time ago such as 90min or 2d`)

// ErrNoZone means that a time has no offset and [ParseTime] was given no time zone to interpret it in.
var ErrNoZone = errors.New("the time has no offset; add one, as in 2006-01-02T15:04:05+01:00 or 2006-01-02T15:04:05Z")

// ParseTime parses a point in time:
//
//   - a date with an optional time of day and zone: "2026-12-26T02:00:00Z", "2026-12-26 02:00+01:00", "26 Dec
//     2026 2:00 pm", or the output of date(1), git log or a web server's access log;
//   - a time of day alone, or after "today" or "yesterday";
//   - a duration before now: "2d", "-90m" or "3 hours ago";
//   - "now", or Unix time in seconds or milliseconds.
//
// A date or time of day without a zone is interpreted in the zone given by the local argument. If that argument
// is nil, the error wraps [ErrNoZone]. An ambiguous text, such as "01/02/2026", is also an error.
func ParseTime(text string, now time.Time, local *time.Location) (time.Time, error) {
	at, err := parseTime(strings.Join(strings.Fields(text), " "), now, local)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid time %.100q: %w", text, err)
	}
	return at, nil
}

// unixTime matches ten digits of Unix seconds, optionally followed by milliseconds or by a fraction.
var unixTime = lazyregexp.New(`^@?(\d{10})(?:(\d{3})|\.(\d{1,9}))?$`)

func parseTime(text string, now time.Time, local *time.Location) (time.Time, error) {
	if len(text) > maxInput {
		return time.Time{}, errNoTime
	}
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return at, nil
	}
	lower := strings.ToLower(text)
	if lower == "now" {
		return now, nil
	}
	if m := unixTime.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64) // the pattern guarantees digits
		nanos, _ := strconv.ParseInt((m[2] + m[3] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanos), nil
	}
	relative := text
	if strings.HasSuffix(lower, " ago") {
		relative = text[:len(text)-len(" ago")]
	}
	if relative != text {
		relative = article.ReplaceAllString(relative, "1 ")
	}
	if ago, err := parseDuration(strings.TrimPrefix(relative, "-")); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	} else if err != nil && !errors.Is(err, errNoDuration) {
		return time.Time{}, err
	}
	return parseAbsolute(text, now, local)
}

var (
	weekday = lazyregexp.New(`^(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? `)
	// article matches the first word of "an hour ago".
	article = lazyregexp.New(`^(?i:an?) `)
	// fullHour matches a time of day without minutes, such as 2pm.
	fullHour = lazyregexp.New(`(^| )(\d{1,2}) ?([AaPp][Mm])\b`)
	// compact matches the ISO 8601 basic format, which has no separators.
	compact = lazyregexp.New(`^(\d{4})(\d\d)(\d\d)[Tt](\d\d)(\d\d)(\d\d)`)
	// yearLast matches the formats of date(1) and git, in which the year follows the time of day.
	yearLast = lazyregexp.New(`^([A-Za-z]{3} \d{1,2}) (\d.*) (\d{4})( \S+)?$`)
	// This regular expression splits a timestamp into date, time of day and zone. It also accepts the style of
	// web server logs, such as 26/Dec/2026:14:30:00.
	parts = lazyregexp.New(`^(\d+/[A-Za-z]+/\d+:|.*?\d[Tt_]|.*? |)(\d{1,2}:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AaPp][Mm]\b)?) ?(.*)$`)
)

// parseAbsolute parses a date, a time of day, or both, with an optional zone after the time of day.
func parseAbsolute(text string, now time.Time, local *time.Location) (time.Time, error) {
	text = weekday.ReplaceAllString(text, "")
	text = compact.ReplaceAllString(text, "$1-$2-$3 $4:$5:$6")
	text = fullHour.ReplaceAllString(text, "$1$2:00$3")
	text = yearLast.ReplaceAllString(text, "$1 $3 $2$4")
	dateText, clockText, zoneText := text, "", ""
	if m := parts.FindStringSubmatch(text); m != nil {
		dateText, clockText, zoneText = strings.TrimRight(m[1], "Tt_:, "), m[2], m[3]
	}
	zone, abbreviation, err := parseZone(zoneText, local)
	if err != nil {
		return time.Time{}, err
	}
	date, err := parseDate(dateText, clockText != "", now.In(zone))
	if err != nil {
		return time.Time{}, err
	}
	clock, err := parseClock(clockText)
	if err != nil {
		return time.Time{}, err
	}
	return resolve(date.Add(clock), zone, abbreviation)
}

var dateLayouts = []string{"2006-1-2", "2006/1/2", "20060102", "2.1.2006", "2/Jan/2006", "2-Jan-2006",
	"2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006"}

// parseDate returns midnight UTC of the date in text. It accepts "today", "yesterday" and an empty text
// (meaning today) only if hasClock is true, that is, if the user also gave a time of day.
func parseDate(text string, hasClock bool, today time.Time) (time.Time, error) {
	midnight := time.Date(today.Year(), today.Month(), today.Day(), 0, 0, 0, 0, time.UTC)
	switch word := strings.ToLower(text); {
	case (word == "today" || word == "yesterday") && !hasClock:
		return time.Time{}, fmt.Errorf(`it is ambiguous because it names a whole day; add a time, as in "%s 14:00"`, word)
	case word == "yesterday":
		return midnight.AddDate(0, 0, -1), nil
	case word == "today", word == "" && hasClock:
		return midnight, nil
	}
	text = strings.ReplaceAll(text, ",", "")
	for _, layout := range dateLayouts {
		if date, err := time.Parse(layout, text); err == nil {
			return date, nil
		}
	}
	if date, err := time.Parse("Jan 2", text); err == nil { // a date without a year, as journalctl prints it
		return time.Time{}, fmt.Errorf(`the year is missing; add it, as in "%s %d 14:00"`, date.Format("Jan 2"), today.Year())
	}
	text = strings.ReplaceAll(text, "-", "/")
	monthFirst, errMonth := time.Parse("1/2/2006", text)
	dayFirst, errDay := time.Parse("2/1/2006", text)
	switch {
	case errMonth == nil && errDay == nil && !monthFirst.Equal(dayFirst):
		return time.Time{}, fmt.Errorf("the order of day and month is ambiguous; write %s or %s",
			monthFirst.Format(time.DateOnly), dayFirst.Format(time.DateOnly))
	case errMonth == nil:
		return monthFirst, nil
	case errDay == nil:
		return dayFirst, nil
	}
	return time.Time{}, errNoTime
}

// parseClock returns the time since midnight of a time of day, or 0 for an empty text.
func parseClock(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	text = strings.ToUpper(strings.ReplaceAll(text, " ", ""))
	for _, layout := range []string{"15:04:05", "15:04", "3:04:05PM", "3:04PM"} {
		if at, err := time.Parse(layout, text); err == nil {
			return at.Sub(time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC)), nil
		}
	}
	return 0, errNoTime
}

var (
	// offset matches a numeric UTC offset. It allows and ignores a trailing zone abbreviation, as in Go's
	// "+0100 CET".
	offset       = lazyregexp.New(`^(?:UTC|GMT)?([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?(?: [A-Za-z]+)?$`)
	abbreviation = lazyregexp.New(`^[A-Za-z]{2,5}$`)
)

// parseZone returns the time zone that text names, or the local zone if text is empty.
//
// An abbreviation such as CST is ambiguous, so parseZone assumes the local zone and returns the abbreviation
// too. The caller must check that the local zone uses it on the date being parsed.
func parseZone(text string, local *time.Location) (_ *time.Location, abbreviated string, _ error) {
	upper := strings.ToUpper(text)
	if m := offset.FindStringSubmatch(upper); m != nil {
		hours, _ := strconv.Atoi(m[1] + m[2]) // the pattern guarantees digits
		minutes, _ := strconv.Atoi(m[1] + "0" + m[3])
		return time.FixedZone("", hours*3600+minutes*60), "", nil
	}
	switch {
	case upper == "Z" || upper == "UTC" || upper == "GMT":
		return time.UTC, "", nil
	case text != "" && !abbreviation.MatchString(text):
		zone, err := time.LoadLocation(text)
		if err != nil {
			return nil, "", fmt.Errorf("unknown time zone %q; use an offset such as +01:00", text)
		}
		return zone, "", nil
	case local == nil:
		return nil, "", ErrNoZone
	}
	return local, upper, nil
}

// The resolve function converts a local date and time in the given zone to an instant. The first argument
// carries the local date and time, labeled as UTC. If the user wrote an abbreviation such as CET, the zone must
// use that abbreviation at the resulting instant.
//
// When daylight saving time starts or ends, some local times are skipped or repeated. The function returns an
// error unless exactly one instant matches.
func resolve(wall time.Time, zone *time.Location, abbreviated string) (time.Time, error) {
	var found []time.Time
	for _, near := range []time.Time{wall.Add(-day), wall.Add(day)} {
		_, seconds := near.In(zone).Zone()
		at := wall.Add(-time.Duration(seconds) * time.Second).In(zone)
		name, actual := at.Zone()
		if actual == seconds && (abbreviated == "" || abbreviated == name) && (found == nil || !found[0].Equal(at)) {
			found = append(found, at)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) == 2:
		return time.Time{}, fmt.Errorf("it is ambiguous because the clocks were set back and showed it twice; write %s or %s",
			found[0].Format(time.RFC3339), found[1].Format(time.RFC3339))
	case abbreviated != "":
		return time.Time{}, fmt.Errorf("%s is not this host's time zone, and such abbreviations are ambiguous; use an offset such as +01:00",
			abbreviated)
	}
	return time.Time{}, errors.New("the clocks skipped that time when daylight saving time began; add an offset such as +01:00")
}
