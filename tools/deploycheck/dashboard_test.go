package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/promqltest"
)

// exposed returns a promqltest "load" command with sample metrics for three nodes. The samples are based on
// testdata/scrape.txt. The first node is the primary.
func exposed(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "scrape.txt"))
	if err != nil {
		t.Fatal(err)
	}
	load := "load 30s\n"
	for i, node := range []string{"n1", "n2", "n3"} {
		lines := strings.Split(string(text), "\n")
		lines = append(lines, "process_cpu_seconds_total 1", "process_resident_memory_bytes 1")
		for _, line := range lines {
			cut := strings.LastIndexByte(line, ' ')
			if cut < 0 {
				continue
			}
			name, labels, _ := strings.Cut(strings.TrimSuffix(line[:cut], "}"), "{")
			labels = strings.Replace(labels, `node="n2"`, `node="`+node+`"`, 1)
			value := line[cut+1:]
			switch {
			case name == "lsnode_role" && labels == `role="primary"`:
				value = fmt.Sprint(max(0, 1-i))
			case name == "lsnode_role":
				value = fmt.Sprint(min(1, i))
			}
			if labels != "" {
				labels += ","
			}
			// Repeat the value, because promqltest's shorthand VALUEx120 does not accept NaN.
			values := strings.Repeat(" "+value, 121)
			load += fmt.Sprintf("\t%s{%sinstance=%q,job=\"lsnode\"}%s\n", name, labels, node+":7480", values)
		}
	}
	return load
}

// Every dashboard expression returns a result when evaluated on sample lsnode metrics. This catches
// operands whose labels do not match, which parsing alone cannot.
func TestDashboard(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "grafana.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string `json:"title"`
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	storage := promqltest.LoadedStorage(t, exposed(t))
	defer storage.Close()
	engine := promqltest.NewTestEngine(t, false, 0, promqltest.DefaultMaxSamplesPerQuery)
	variables := strings.NewReplacer("$__rate_interval", "2m", "$cluster", "c1", "$database", ".*")
	expressions := 0
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			expressions++
			expr := variables.Replace(target.Expr)
			q, err := engine.NewInstantQuery(t.Context(), storage, nil, expr, time.Unix(1800, 0))
			if err != nil {
				t.Errorf("%s: %v", panel.Title, err)
				continue
			}
			result := q.Exec(t.Context())
			if vector, ok := result.Value.(promql.Vector); result.Err != nil || ok && len(vector) == 0 {
				t.Errorf("%s: %s: %d results, %v", panel.Title, expr, len(vector), result.Err)
			}
			q.Close()
		}
	}
	if expressions < 50 {
		t.Errorf("only %d expressions", expressions)
	}
}
