package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type historyCmd struct {
	localFlags
	jsonFlag
	Epoch uint64 `arg:"" optional:"" help:"Show the change of primary that started this epoch. Default: list all, with details of the latest."`
}

// Run implements "lsnode history".
func (c *historyCmd) Run(a *app) error {
	client, err := c.readClient()
	if err != nil {
		return err
	}
	h, err := requestValue(a, &c.localFlags, 5*time.Second, client.History)
	if err != nil {
		return fmt.Errorf("get history: %w", err)
	}
	if c.Epoch != 0 {
		i := slices.IndexFunc(h.Failovers, func(f api.Failover) bool { return f.Epoch == c.Epoch })
		if i < 0 {
			return fmt.Errorf("get history: no change of primary is recorded for epoch %d", c.Epoch)
		}
		h = api.History{Failovers: h.Failovers[i : i+1]}
	}
	if c.JSON {
		return a.printJSON(h)
	}
	var b strings.Builder
	if c.Epoch == 0 {
		writeHistory(&b, a.palette(a.out), h)
		writeTimingChanges(&b, a.palette(a.out), h.Timing)
	}
	if n := len(h.Failovers); n > 0 {
		writeFailover(&b, h.Failovers[n-1])
	}
	_, err = io.WriteString(a.out, b.String())
	if c.Epoch == 0 {
		a.explainCauses(h)
	}
	return err
}

// explainCauses defines the table's causes whose names do not speak for themselves. Scripts may parse the table, so
// the definitions go to standard error.
func (a *app) explainCauses(h api.History) {
	for _, cause := range []string{"archive", "guard", "fenced", "lost"} {
		if slices.ContainsFunc(h.Failovers, func(f api.Failover) bool { return f.Cause == cause }) {
			a.messagef("The cause %q means that %s.\n", cause, causes[cause])
		}
	}
}

// writeHistory writes a table with one row for each change of primary.
func writeHistory(b *strings.Builder, p palette, h api.History) {
	if len(h.Failovers) == 0 {
		b.WriteString("no change of primary is recorded\n")
		return
	}
	columns := []string{"EPOCH", "WHEN", "PRIMARY", "BEFORE", "CAUSE", "OUTAGE", "QUARANTINED"}
	if slices.ContainsFunc(h.Failovers, func(f api.Failover) bool { return f.Application != "" }) {
		columns = append(columns, "APP-OUTAGE")
	}
	table := newTable(p, columns...)
	for _, f := range h.Failovers {
		row := []string{strconv.FormatUint(f.Epoch, 10), f.At.Local().Format("2006-01-02 15:04:05"), f.Primary, cmp.Or(f.Was, "-"),
			f.Cause, formatOutage(f.OutageMS), formatQuarantined(f), formatOutage(f.ApplicationOutageMS)}
		table.row(row[:len(columns)]...)
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	b.WriteByte('\n')
}

func formatOutage(ms float64) string {
	if ms == 0 {
		return "-"
	}
	return formatMillis(time.Duration(ms * float64(time.Millisecond)))
}

func formatMillis(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.0f ms", float64(d.Microseconds())/1000)
	}
	return d.Round(100 * time.Millisecond).String()
}

func formatQuarantined(f api.Failover) string {
	if f.QuarantinedCommits == 0 {
		return "-"
	}
	return strconv.FormatUint(f.QuarantinedCommits, 10)
}

// causes maps the cause recorded for a change of primary to the text that "lsnode history" prints.
var causes = map[string]string{
	"start":      "the first primary",
	"restart":    "the same node became primary again",
	"switchover": "a switchover",
	"archive":    "the former primary could not write to the archive, and switched over to a host that could",
	"guard":      "lsnode exited, hung or could not renew its lease over the network, and its guard fenced the databases",
	"fenced":     "the former primary lost its lease or was stopped",
	"lost":       "the former primary stopped responding",
}

// writeFailover writes the details of one change of primary, including a timeline of its steps. Each step
// is shown with the time elapsed since the first step.
func writeFailover(b *strings.Builder, f api.Failover) {
	fmt.Fprintf(b, "epoch %d: %s", f.Epoch, printable(f.Primary))
	if f.Was != "" && f.Was != f.Primary {
		fmt.Fprintf(b, " after %s", printable(f.Was))
	}
	fmt.Fprintf(b, ": %s\n", cmp.Or(causes[f.Cause], printable(f.Cause), "cause unknown"))
	table := newTable(false)
	table.indent = "  "
	var first time.Time
	for _, s := range f.Timeline {
		if first.IsZero() {
			first = s.At
		}
		table.row(s.At.Local().Format("15:04:05.000"), "+"+formatMillis(s.At.Sub(first)), s.Text)
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	// A file has no position until a primary adopts it, so the first elections have nothing to compare.
	if !slices.ContainsFunc(f.Candidates, func(c api.Candidate) bool { return len(c.Positions) > 0 }) {
		f.Candidates = nil
	}
	for _, c := range f.Candidates {
		var at []string
		for _, db := range slices.Sorted(maps.Keys(c.Positions)) {
			at = append(at, db+" at "+formatPosition(c.Positions[db]))
		}
		if c.More > 0 {
			at = append(at, fmt.Sprintf("and %d more", c.More))
		}
		fmt.Fprintf(b, "  %s had: %s\n", printable(c.Node), printable(cmp.Or(strings.Join(at, ", "), "no replicated commits")))
	}
	switch databases, application := formatOutage(f.OutageMS), formatOutage(f.ApplicationOutageMS); {
	case f.OutageMS == 0:
	case f.Application == "":
		fmt.Fprintf(b, "  writes were unavailable for %s\n", databases)
	case f.Application == "awaited":
		fmt.Fprintf(b, "  the databases were read-only for %s; the application is not known to have served writes since\n", databases)
	case f.Application == "kept":
		fmt.Fprintf(b, "  writes were unavailable for %s (the databases: %s); the application kept running\n", application, databases)
	default:
		fmt.Fprintf(b, "  writes were unavailable for %s (the databases: %s), until the application had started\n", application, databases)
	}
	for _, q := range f.Quarantined {
		least := "at least "
		if q.Exact {
			least = ""
		}
		fmt.Fprintf(b, "  %s%d commits of %s are in quarantine on %s: %s\n", least, q.Commits, printable(q.Database),
			printable(q.Node), printable(q.ID))
	}
}

// formatPosition converts "EPOCH/TXID" to the form "commit 16 of epoch 1".
func formatPosition(s string) string {
	epoch, txid, _ := strings.Cut(s, "/")
	return fmt.Sprintf("commit %s of epoch %s", decimal(txid), epoch)
}
