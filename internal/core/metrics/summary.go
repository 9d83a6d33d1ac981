package metrics

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lsnode/lsnode/node/api"
)

const (
	// totalLabel is the value of the label "database" in series that cover many databases.
	totalLabel = "*"
	// maxNamed limits the number of databases that a summary names, because an outage affects them all.
	maxNamed = 100
)

// summaryRule describes how a summary treats one per-database gauge. Both fields are optional.
type summaryRule struct {
	combine func(a, b float64) float64 // computes the total; without it, the gauge has none
	problem func(sample) bool          // reports whether a database must be named
}

// summaryRules holds the rules by metric name. The limits are no higher than those in deploy/alerts.yml, so an alert
// names its database.
var summaryRules = map[string]summaryRule{
	"database_state":                     {add, func(s sample) bool { return s.value == 1 && !api.State(s.labels[1]).Served() }},
	"database_error":                     {math.Max, above(0)},
	"unrepaired_pages":                   {add, above(0)},
	"quarantine_commits":                 {add, above(0)},
	"lag_seconds":                        {math.Max, above(10)},
	"lag_transactions":                   {combine: add},
	"follower_lag_transactions":          {combine: add},
	"wal_bytes":                          {combine: add},
	"wal_kept_seconds":                   {math.Max, above(300)},
	"wal_longest_hold_seconds":           {combine: math.Max},
	"changes_list_bytes":                 {combine: add},
	"changes_waiting_seconds":            {math.Max, above(0)},
	"archive_backlog_transactions":       {combine: add},
	"archive_backlog_bytes":              {combine: add},
	"archive_backlog_seconds":            {math.Max, above(300)},
	"archive_place_backlog_transactions": {combine: add},
	"archive_place_backlog_seconds":      {math.Max, above(300)},
	"archive_commit_timestamp_seconds":   {combine: math.Max},
	"archive_proven_timestamp_seconds":   {math.Min, olderThan(2 * 24 * time.Hour)},
	"archive_tested_timestamp_seconds":   {math.Min, olderThan(15 * 24 * time.Hour)},

	"archive_last_success_timestamp_seconds": {combine: math.Max},
}

func add(a, b float64) float64 { return a + b }

func above(limit float64) func(sample) bool { return func(s sample) bool { return s.value > limit } }

func olderThan(age time.Duration) func(sample) bool {
	return func(s sample) bool { return time.Since(time.Unix(int64(s.value), 0)) > age }
}

// sample is one value of a per-database gauge. Its first label is the database.
type sample struct {
	desc   *prometheus.Desc
	value  float64
	labels []string
}

// summary reduces the gauges of one scrape to a number of series that does not grow with the number of databases.
type summary struct {
	rules   map[*prometheus.Desc]summaryRule // has an entry for each per-database gauge
	emit    gauges
	samples []sample
}

// set implements [gauges]. It buffers per-database samples until flush, and emits the others.
func (s *summary) set(d *prometheus.Desc, value float64, labels ...string) {
	if _, perDatabase := s.rules[d]; perDatabase {
		s.samples = append(s.samples, sample{d, value, labels})
	} else {
		s.emit(d, value, labels...)
	}
}

// flush emits the samples of the databases that have problems, and the totals of all other databases.
func (s *summary) flush() {
	type series struct {
		desc   *prometheus.Desc
		labels string
	}
	named, totals := s.named(), map[series]sample{}
	for _, one := range s.samples {
		if named[one.labels[0]] {
			s.emit(one.desc, one.value, one.labels...)
		} else if combine := s.rules[one.desc].combine; combine != nil {
			key := series{one.desc, strings.Join(one.labels[1:], "\x00")}
			if total, ok := totals[key]; ok {
				one.value = combine(total.value, one.value)
			}
			totals[key] = one
		}
	}
	for _, total := range totals {
		s.emit(total.desc, total.value, append([]string{totalLabel}, total.labels[1:]...)...)
	}
}

// named selects the databases that have problems. If there are too many, it prefers those with the most problems.
func (s *summary) named() map[string]bool {
	problems := map[string]int{}
	for _, one := range s.samples {
		if problem := s.rules[one.desc].problem; problem != nil && problem(one) {
			problems[one.labels[0]]++
		}
	}
	delete(problems, totalLabel) // a rejected directory can have this name
	names := slices.SortedFunc(maps.Keys(problems), func(a, b string) int {
		return cmp.Or(problems[b]-problems[a], cmp.Compare(a, b))
	})
	named := map[string]bool{}
	for _, name := range names[:min(len(names), maxNamed)] {
		named[name] = true
	}
	return named
}
