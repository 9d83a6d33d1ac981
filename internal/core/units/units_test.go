package units

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseDuration(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"0": 0, "1h30m": 90 * time.Minute, "-1.5s": -1500 * time.Millisecond, "30d": 30 * day, "30 days": 30 * day,
		"1 Day": day, "5min": 5 * time.Minute, "5 mins": 5 * time.Minute, "2w": 14 * day, "1d12h": 36 * time.Hour,
		"1d 500ms": day + 500*time.Millisecond, "1.5d": 36 * time.Hour, "-2d": -2 * day, " 10 S ": 10 * time.Second,
	} {
		if got, err := ParseDuration(in); err != nil || got != want {
			t.Errorf("%q: %s, %v; want %s", in, got, err, want)
		}
	}
	for in, want := range map[string]string{
		"": "with a unit", "30": "with a unit", "1d2": "with a unit", "d": "with a unit", "1ss": "with a unit",
		"1,5h": "with a unit", "1M": "months", "1 year": "years", "999999999w": "limit", "100000d100000d": "limit",
	} {
		if got, err := ParseDuration(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %s, %v; want an error with %q", in, got, err, want)
		}
	}
}

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{
		"0": 0, "1048576": 1 << 20, "1_000": 1000, "0x100": 256, "1GB": 1 << 30, "1 gb": 1 << 30, "256MB": 256 << 20,
		"512MiB": 512 << 20, "1.5G": 3 << 29, "64Ki": 64 << 10, "2TB": 2 << 40, "100 bytes": 100,
	} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "GB", "1.5", "1,5GB", "-1GB", "1GB1MB", "1 Mbit", "99999999999TB"} {
		if got, err := ParseSize(in); err == nil {
			t.Errorf("%q: %d, want an error", in, got)
		}
	}
}

func berlin(t *testing.T) *time.Location {
	t.Helper()
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

func TestParseTime(t *testing.T) {
	zone := berlin(t)
	now := time.Date(2026, 12, 27, 1, 0, 0, 0, time.UTC)
	for want, spellings := range map[string][]string{
		"2026-12-26T01:00:00Z": {
			"2026-12-26T01:00:00Z", "2026-12-26t01:00:00z", "2026-12-26T02:00:00", "2026-12-26T02:00", "2026-12-26 02:00",
			"2026-12-26 02:00:00+01:00", "2026-12-26 02:00:00 +0100", "2026-12-26 02:00:00+01", "2026-12-26 01:00:00 UTC",
			"2026-12-26 02:00:00 CET", "2026-12-26 02:00:00 +0100 CET", "2026-12-25 21:30 -03:30", "2026-12-26 02:00 UTC+1",
			"2026-12-26 10:00 Asia/Tokyo", "2026/12/26 02:00:00", "20261226T010000Z", "2026-12-26_02:00:00",
			"26.12.2026 02:00", "12/26/2026 2:00 AM", "26/12/2026 2:00", "Dec 26, 2026, 2:00am", "26 December 2026 02:00",
			"Sat Dec 26 01:00:00 UTC 2026", "Sat Dec 26 02:00:00 2026 +0100", "Sat, 26 Dec 2026 01:00:00 GMT",
			"Sat 2026-12-26 02:00:00 CET", "26/Dec/2026:02:00:00 +0100", "1798246800", "@1798246800", "1798246800000",
			"1d", "-24h", "1 day ago", "a day ago", "yesterday 02:00", "yesterday 2am", "Dec 26 2026 2 AM", " 2026-12-26  02:00 ",
		},
		"2026-12-26T01:00:00.25Z": {"2026-12-26 02:00:00.25", "2026-12-26 02:00:00,250", "1798246800.25"},
		"2026-12-26T13:00:00Z":    {"2026-12-26 2:00 PM"},
		"2026-12-25T23:00:00Z":    {"2026-12-26", "20261226", "Dec 26 2026"},
		"2026-12-27T01:00:00Z":    {"now", "0s", "02:00", "today 2:00"},
		"2026-10-25T00:30:00Z":    {"2026-10-25 02:30 CEST"},
		"2026-10-25T01:30:00Z":    {"2026-10-25 02:30 CET"},
	} {
		for _, in := range spellings {
			if got, err := ParseTime(in, now, zone); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q: %s, %v; want %s", in, got.UTC(), err, want)
			}
		}
	}
	for in, want := range map[string]string{
		"01/02/2026": "write 2026-01-02 or 2026-02-01", "yesterday": "whole day", "2026-10-25 02:30": "twice",
		"2026-03-29 02:30": "skipped", "2026-12-26 02:00 CST": "abbreviations", "2026-12-26 02:00 No/Where": "unknown time zone",
		"1 month ago": "months", "": "use", "5": "use", "--1h": "use", "2026-13-01": "use", "2026-02-30": "use",
		"2026-05-06 25:00:00": "use", "26/12/26": "use", "Dec 26 02:00:00": "year is missing", "13pm": "use",
	} {
		if got, err := ParseTime(in, now, zone); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %s, %v; want an error with %q", in, got, err, want)
		}
	}
	if _, err := ParseTime("2026-12-26 02:00", now, nil); !errors.Is(err, ErrNoZone) {
		t.Errorf("a local time without a zone: %v, want ErrNoZone", err)
	}
}

// Random times, formatted in layouts that include the zone, parse back to the same instant. Parsing a random
// prefix or suffix of the text does not panic.
func TestParseTimeRoundTrip(t *testing.T) {
	const seed = 1
	t.Logf("seed %d", seed)
	random, zone := rand.New(rand.NewPCG(seed, 0)), berlin(t)
	for range 300 {
		at := time.Unix(1e9+random.Int64N(1e9), 0).In(zone)
		for _, layout := range []string{time.RFC1123Z, time.RFC1123, time.UnixDate, time.RubyDate, "2006-01-02 15:04:05 -0700 MST"} {
			text := at.Format(layout)
			if got, err := ParseTime(text, at, zone); err != nil || !got.Equal(at) {
				t.Fatalf("%q: %s, %v", text, got, err)
			}
			cut := random.IntN(len(text))
			_, _ = ParseTime(text[:cut], at, zone)
			_, _ = ParseTime(text[cut:], at, nil)
		}
	}
}
