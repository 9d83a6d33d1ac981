package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
)

// series maps each Prometheus time series, written as a metric name with labels, to its samples in promqltest
// notation. There is one sample every 30 seconds for an hour.
type series map[string]string

// healthy returns the Prometheus time series of a healthy three-node cluster.
func healthy() series {
	all := series{}
	for i, node := range []string{"n1", "n2", "n3"} {
		set := func(name, labels, values string) {
			all[fmt.Sprintf(`%s{instance="%s",job="lsnode"%s}`, name, node, labels)] = values
		}
		primary, streaming := "0x120", "1x120"
		if i == 0 {
			primary, streaming = "1x120", "0x120"
		}
		const db = `,database="app"`
		set("up", "", "1x120")
		set("lsnode_info", fmt.Sprintf(`,cluster="c",node="%s",id="%s"`, node, node), "1x120")
		set("lsnode_role", `,role="primary"`, primary)
		set("lsnode_role_changes_total", `,role="primary"`, "0x120")
		set("lsnode_lease_remaining_seconds", "", primary)
		set("lsnode_nodes", `,voter="true",alive="true"`, "3x120")
		set("lsnode_nodes", `,voter="true",alive="false"`, "0x120")
		set("lsnode_hosts_may_fail", "", "1x120")
		set("lsnode_application_up", `,process="exec"`, "1x120")
		set("lsnode_application_failures", `,process="exec"`, "1x120")
		set("lsnode_guard_alive", "", "1x120")
		set("lsnode_disk_failing", `,path="/var/lib/lsnode"`, "0x120")
		set("lsnode_disk_free_bytes", `,path="/var/lib/lsnode"`, "1000000x120")
		set("lsnode_disk_size_bytes", `,path="/var/lib/lsnode"`, "2000000x120")
		set("lsnode_archive_state", `,state="failing"`, "0x120")
		set("lsnode_archive_state", `,state="unknown"`, "0x120")
		set("lsnode_setting_differs", `,node="n2",setting="archive"`, "0x120")
		set("lsnode_database_state", db+`,state="primary"`, primary)
		set("lsnode_database_state", db+`,state="streaming"`, streaming)
		for _, name := range []string{
			"lsnode_database_error", "lsnode_lag_seconds", "lsnode_quarantine_commits", "lsnode_unrepaired_pages", "lsnode_damaged_pages_total",
			"lsnode_checksum_mismatches_total", "lsnode_archive_backlog_seconds", "lsnode_wal_kept_seconds", "lsnode_wal_bytes",
			"lsnode_archive_proven_timestamp_seconds", "lsnode_archive_tested_timestamp_seconds", "lsnode_archive_expiry_blocked",
		} {
			set(name, db, "0x120")
		}
		set("lsnode_archive_place_backlog_seconds", db+`,place="file:///b"`, "0x120")
		set("lsnode_changes_waiting_seconds", db+`,receiver="crm"`, "0x120")
		set("lsnode_log_early_dropped_commits_total", "", "0x120")
	}
	return all
}

// with returns a copy of s in which some time series have new samples. Each key of the changes map is a prefix,
// and its value replaces the samples of every series that starts with that prefix. The method panics if a
// prefix matches no series.
func (s series) with(changes series) series {
	out := maps.Clone(s)
	for key, values := range changes {
		found := false
		for have := range out {
			if strings.HasPrefix(have, key) {
				out[have], found = values, true
			}
		}
		if !found {
			panic("no series begins with " + key)
		}
	}
	return out
}

// alerts loads the samples in s and evaluates each Prometheus alert expression at minute 30. It returns the
// names of the alerts that match, ignoring their "for" durations.
func alerts(t *testing.T, s series) []string {
	t.Helper()
	var load strings.Builder
	load.WriteString("load 30s\n")
	for key, values := range s {
		fmt.Fprintf(&load, "\t%s %s\n", key, values)
	}
	storage := promqltest.LoadedStorage(t, load.String())
	defer storage.Close()
	engine := promqltest.NewTestEngine(t, false, 0, promqltest.DefaultMaxSamplesPerQuery)
	groups, errs := rulefmt.ParseFile(filepath.Join("testdata", "alerts.yml"), false, model.UTF8Validation, parser.NewParser(parser.Options{}), quiet)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	var firing []string
	for _, rule := range groups.Groups[0].Rules {
		q, err := engine.NewInstantQuery(t.Context(), storage, nil, rule.Expr, time.Unix(0, 0).Add(30*time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		result := q.Exec(t.Context())
		if result.Err != nil {
			t.Fatalf("%s: %v", rule.Alert, result.Err)
		}
		if vector, ok := result.Value.(promql.Vector); ok && len(vector) > 0 {
			firing = append(firing, rule.Alert)
		}
		q.Close()
	}
	return firing
}

// Each alert's expression matches the failure that it is meant to detect, and none matches a healthy
// cluster.
func TestAlerts(t *testing.T) {
	tests := map[string]struct {
		changes series
		// also lists the other alerts that are expected to fire in this test case.
		also []string
	}{
		"LsnodeDown":                       {series{`up{instance="n2"`: "1x10 0x110"}, nil},
		"LsnodeNoPrimary":                  {series{`lsnode_role{instance="n1"`: "1x10 0x110", `lsnode_lease_remaining_seconds{instance="n1"`: "0x120"}, nil},
		"LsnodeTwoPrimaries":               {series{`lsnode_role{instance="n2"`: "1x120", `lsnode_lease_remaining_seconds{instance="n2"`: "1x120"}, nil},
		"LsnodeOneMoreFailureStopsWriting": {series{`lsnode_hosts_may_fail{instance="n1"`: "0x120", `lsnode_nodes{instance="n1",job="lsnode",voter="true",alive="false"}`: "1x120"}, nil},
		"LsnodeApplicationDown":            {series{`lsnode_application_up{instance="n1"`: "0x120"}, nil},
		"LsnodeDatabaseNotServed":          {series{`lsnode_database_state{instance="n2",job="lsnode",database="app",state="streaming"`: "0x120"}, nil},
		"LsnodeDatabaseError":              {series{`lsnode_database_error{instance="n1"`: "1x120"}, nil},
		"LsnodeDiskFailing":                {series{`lsnode_disk_failing{instance="n2"`: "1x120"}, nil},
		"LsnodeDiskAlmostFull":             {series{`lsnode_disk_free_bytes{instance="n2"`: "90000x120"}, nil},
		"LsnodeLag":                        {series{`lsnode_lag_seconds{instance="n3"`: "60x120"}, nil},
		"LsnodeFailover":                   {series{`lsnode_role_changes_total{instance="n2"`: "0x57 1x62"}, nil},
		"LsnodeUnstable":                   {series{`lsnode_role_changes_total{instance="n2"`: "0x10 3x10 6x99"}, nil},
		"LsnodeQuarantine":                 {series{`lsnode_quarantine_commits{instance="n1"`: "2x120"}, nil},
		"LsnodeDamage":                     {series{`lsnode_damaged_pages_total{instance="n1"`: "0x30 1x90"}, nil},
		"LsnodeChecksumMismatch":           {series{`lsnode_checksum_mismatches_total{instance="n1"`: "0x30 1x90"}, nil},
		"LsnodeNoGuard":                    {series{`lsnode_guard_alive{instance="n3"`: "0x120"}, nil},
		"LsnodeArchiveFailing":             {series{`lsnode_archive_state{instance="n1",job="lsnode",state="failing"`: "1x120"}, nil},
		"LsnodeArchiveUnknown":             {series{`lsnode_archive_state{instance="n2",job="lsnode",state="unknown"`: "1x120"}, nil},
		"LsnodeArchiveNotExpiring":         {series{`lsnode_archive_expiry_blocked{instance="n1"`: "1x120"}, nil},
		"LsnodeSinkStalled":                {series{`lsnode_changes_waiting_seconds{instance="n1"`: "600x120"}, nil},
		"LsnodeSettingDiffers":             {series{`lsnode_setting_differs{instance="n1"`: "1x120"}, nil},
		// The test clock starts at 0, so a timestamp from days ago is negative.
		"LsnodeArchiveUnproven":    {series{`lsnode_archive_proven_timestamp_seconds{instance="n1"`: "-200000x120"}, nil},
		"LsnodeArchiveUntested":    {series{`lsnode_archive_tested_timestamp_seconds{instance="n1"`: "-1300000x120"}, nil},
		"LsnodeArchiveBehind":      {series{`lsnode_archive_backlog_seconds{instance="n1"`: "400x120"}, nil},
		"LsnodeArchivePlaceBehind": {series{`lsnode_archive_place_backlog_seconds{instance="n1"`: "400x120"}, nil},
		"LsnodeLogDroppedEarly":    {series{`lsnode_log_early_dropped_commits_total{instance="n1"`: "0x30 5x90"}, nil},
		"LsnodeWALGrows":           {series{`lsnode_wal_bytes{instance="n1"`: "2000000000x120", `lsnode_wal_kept_seconds{instance="n1"`: "400x120"}, nil},
	}
	if got := alerts(t, healthy()); len(got) > 0 {
		t.Errorf("when all is well: %v", got)
	}
	for name, tt := range tests {
		if got, want := alerts(t, healthy().with(tt.changes)), append([]string{name}, tt.also...); !slices.Equal(got, want) {
			t.Errorf("%s: %v fire", name, got)
		}
	}
	// A process in a crash loop is up for part of the time.
	if got := alerts(t, healthy().with(series{`lsnode_application_failures{instance="n1"`: "3x120"})); !slices.Equal(got, []string{"LsnodeApplicationDown"}) {
		t.Errorf("in a crash loop: %v fire", got)
	}
	// No alert fires if one of five voters is down or if the primary itself reports lag.
	calm := healthy().with(series{`lsnode_lag_seconds{instance="n1"`: "60x120", `lsnode_nodes{instance="n1",job="lsnode",voter="true",alive="true"}`: "4x120", `lsnode_nodes{instance="n1",job="lsnode",voter="true",alive="false"}`: "1x120"})
	if got := alerts(t, calm); len(got) > 0 {
		t.Errorf("of five one dead: %v", got)
	}
	for _, name := range names(t) {
		if _, ok := tests[name]; !ok {
			t.Errorf("nothing shows that %s fires", name)
		}
	}
}

// names returns the names of all alerts.
func names(t *testing.T) (all []string) {
	groups, errs := rulefmt.ParseFile(filepath.Join("testdata", "alerts.yml"), false, model.UTF8Validation, parser.NewParser(parser.Options{}), quiet)
	if len(errs) > 0 || len(groups.Groups) != 1 {
		t.Fatalf("%d groups, %v", len(groups.Groups), errs)
	}
	for _, rule := range groups.Groups[0].Rules {
		all = append(all, rule.Alert)
	}
	return all
}
