// Package alerttest evaluates deploy/alerts.yml on metrics that were recorded from running nodes. It uses promtool,
// whose time is simulated, so a rule's delay of an hour costs a fraction of a second.
package alerttest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// leadIn is how long the first recorded values are repeated before the recording starts.
const leadIn = 2 * time.Minute

// Recording holds the scrapes of a cluster's nodes. It is not safe for concurrent use. A test in virtual time checks it
// after leaving the bubble.
type Recording struct {
	Tolerated string // a critical alert that CheckFires neither requires nor rejects

	t          testing.TB
	rules      string
	used       map[string]bool // the metrics that the rules use
	start, end time.Time
	scrapes    map[string][]scrape // by instance
}

// scrape holds values by series, such as `lsnode_role{role="primary"}`. The map is nil if the node was down.
type scrape struct {
	at     time.Time
	values map[string]float64
}

// New returns an empty recording for the rules in the given file.
func New(t testing.TB, rules string) *Recording {
	text, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	r := &Recording{t: t, rules: string(text), used: map[string]bool{}, scrapes: map[string][]scrape{}}
	for _, name := range regexp.MustCompile(`lsnode_\w+`).FindAllString(r.rules, -1) {
		r.used[name] = true
	}
	return r
}

// Alerts returns the names of all rules.
func (r *Recording) Alerts() (names []string) {
	for _, match := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(r.rules, -1) {
		names = append(names, match[1])
	}
	return names
}

// Add records a node's response to GET /metrics at the present time. An empty text means that the node is down.
func (r *Recording) Add(instance, text string) {
	if r.end = time.Now(); r.start.IsZero() {
		r.start = r.end
	}
	s := scrape{at: r.end}
	if text != "" {
		s.values = map[string]float64{}
	}
	for line := range strings.Lines(text) {
		if name := line[:max(0, strings.IndexAny(line, "{ "))]; r.used[name] {
			at := strings.LastIndexByte(line, ' ')
			value, err := strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
			if err != nil {
				r.t.Fatal(err)
			}
			if strings.HasSuffix(name, "_timestamp_seconds") { // promtool's clock starts at 0
				value -= float64(r.start.Add(-leadIn).Unix())
			}
			s.values[line[:at]] = value
		}
	}
	r.scrapes[instance] = append(r.scrapes[instance], s)
}

// schedule describes how one simulated Prometheus job scrapes the cluster.
type schedule struct {
	interval, phase time.Duration
	discovery       bool // a node that is down leaves the targets, as in Kubernetes, instead of failing its scrapes
}

// CheckSilent fails the test if an alert fires during the recording, or is still pending after it. It tries scrape
// intervals of 15 and 60 seconds at several phases, with static and with discovered targets. It ignores the named alerts.
func (r *Recording) CheckSilent(t testing.TB, except ...string) {
	t.Helper()
	var all []schedule
	for i := range 8 {
		interval := []time.Duration{15 * time.Second, time.Minute}[i%2]
		all = append(all, schedule{interval, interval * time.Duration(i/2) / 4, i%4 < 2})
	}
	others := `alertname!~"` + strings.Join(except, "|") + `"`
	r.evaluate(t, all, time.Second, 15*time.Second, 2*time.Minute, `group by (alertname, instance) (ALERTS{`+others+`} or `+fired(others)+`)`, nil)
}

// CheckFires fails the test unless all named alerts fire, if the nodes' last values persist for the given time.
// It also fails if any other critical alert fires, because that would page an operator with the wrong cause.
func (r *Recording) CheckFires(t testing.TB, hold time.Duration, alerts ...string) {
	t.Helper()
	length := r.end.Sub(r.start) + hold
	step := min(max(15*time.Second, (length/60).Truncate(time.Minute)), 4*time.Minute)
	critical := fired(`severity="critical",alertname!="` + r.Tolerated + `"`)
	r.evaluate(t, []schedule{{interval: step}}, step, max(step, (hold/30).Truncate(step)), hold,
		`group by (alertname) (`+fired(`alertname=~"`+strings.Join(alerts, "|")+`"`)+` or `+critical+`)`, alerts)
}

// fired returns an expression for the alerts that have ever fired.
func fired(matchers string) string {
	return `last_over_time(ALERTS{alertstate="firing",` + matchers + `}[7d])`
}

// evaluate runs the rules at the interval every, and compares the result of a query at the end with the wanted alerts.
// Each schedule appears as a cluster of its own. All times are multiples of grid.
func (r *Recording) evaluate(t testing.TB, schedules []schedule, grid, every, hold time.Duration, query string, want []string) {
	t.Helper()
	testenv.Tool(t, "promtool")
	type object = map[string]any
	length := (leadIn + r.end.Sub(r.start) + hold).Truncate(every) + every
	input, expected := []object{}, []object{}
	for job, s := range schedules {
		for i, instance := range slices.Sorted(maps.Keys(r.scrapes)) {
			first := (s.phase + s.interval*time.Duration(i*(job+1))/7).Truncate(grid) % s.interval
			for series, values := range r.sample(instance, s, first, grid, length) {
				name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
				labels = strings.Replace(labels, `cluster="`, fmt.Sprintf(`cluster="%d-`, job), 1)
				input = append(input, object{"values": values,
					"series": fmt.Sprintf(`%s{job="lsnode",instance="%d-%s",%s}`, name, job, instance, labels)})
			}
		}
	}
	for _, alert := range want {
		expected = append(expected, object{"labels": `{alertname="` + alert + `"}`, "value": 1})
	}
	seconds := func(d time.Duration) string { return fmt.Sprintf("%ds", d/time.Second) }
	test, err := json.Marshal(object{"rule_files": []string{"alerts.yml"}, "evaluation_interval": seconds(every),
		"tests": []object{{"interval": seconds(grid), "input_series": input,
			"promql_expr_test": []object{{"expr": query, "eval_time": seconds(length), "exp_samples": expected}}}}})
	dir := t.TempDir()
	if err := cmp.Or(err, os.WriteFile(filepath.Join(dir, "test.yml"), test, 0o600),
		os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(r.rules), 0o600)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// sample returns what Prometheus would store of one node, by series and in promtool's notation.
func (r *Recording) sample(instance string, s schedule, first, grid, length time.Duration) map[string]string {
	var (
		out     = map[string]*strings.Builder{}
		written = map[string]int{} // grid points
		live    map[string]float64
		missed  int
		scrapes = r.scrapes[instance]
	)
	put := func(series string, at time.Duration, value string) {
		if out[series] == nil {
			out[series] = new(strings.Builder)
		}
		if gap := int(at/grid) - written[series]; gap > 0 {
			fmt.Fprintf(out[series], "_x%d ", gap)
		}
		out[series].WriteString(value + " ")
		written[series] = int(at/grid) + 1
	}
	for at := first; at <= length; at += s.interval {
		for len(scrapes) > 1 && scrapes[1].at.Sub(r.start) <= at-leadIn {
			scrapes = scrapes[1:]
		}
		now := maps.Clone(scrapes[0].values)
		switch {
		case now != nil:
			now["up"], missed = 1, 0
		case !s.discovery:
			now = map[string]float64{"up": 0}
		case missed < 2: // Prometheus marks a removed target's series as stale only after two more intervals.
			missed++
			continue
		}
		for series := range live {
			if _, ok := now[series]; !ok {
				put(series, at, "stale")
			}
		}
		for series, value := range now {
			put(series, at, strconv.FormatFloat(value, 'f', -1, 64))
		}
		live = now
	}
	all := map[string]string{}
	for series, b := range out {
		all[series] = strings.TrimSpace(b.String())
	}
	return all
}
