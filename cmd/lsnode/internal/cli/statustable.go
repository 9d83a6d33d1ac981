package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// writeStatus prints st as text. The format is not stable; scripts should use --json.
func writeStatus(w io.Writer, p palette, st api.Status) error {
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %s   epoch %d   primary %s   this node %s (%s)\n",
		st.Cluster, st.Epoch, cmp.Or(printable(st.Primary), "none"), printable(st.Node), p.state(string(st.Role)))
	if st.Timing != nil {
		b.WriteString(describeTiming(*st.Timing) + "\n")
	}
	b.WriteByte('\n')

	if awaits := printable(st.Awaits); awaits != "" {
		fmt.Fprintf(&b, "%s, the last primary, which may have the only copy of its latest commits: %s\n\n",
			p.paint(red, "WAITING for "+awaits), health.Situation{Awaits: awaits}.Remedy(awaits))
	}
	for _, other := range st.OtherClusters {
		fmt.Fprintf(&b, "%s: cluster %s at %s has this token too. If lsnode run has created one of them by mistake, "+
			"stop its node, move its data directory away, and start it with lsnode join\n\n",
			p.paint(red, "TWO CLUSTERS"), printable(other.ID), printable(other.Address))
	}
	writeNodes(&b, p, st)
	writeNotices(&b, p, st)

	b.WriteByte('\n')
	if len(st.Databases) == 0 {
		b.WriteString("no databases\n")
	} else {
		writeDatabases(&b, p, st.Databases)
		writeSinks(&b, p, st.Databases)
	}
	writeApplication(&b, p, "application", st.Application)
	writeApplication(&b, p, "job worker", st.JobWorker)
	writeDeploy(&b, st)
	writeCommands(&b, st.Commands)
	writeHTTPS(&b, p, st.HTTPS)
	writeTraffic(&b, p, st)
	for _, d := range st.Disks {
		switch free := fmt.Sprintf("%s of %s available; free up disk space", formatSize(d.FreeBytes), formatSize(d.SizeBytes)); {
		case d.Error != "":
			fmt.Fprintf(&b, "\n%s: %s\n", p.paint(red, "cannot write to the disk of "+printable(d.Path)),
				printableError(d.Error))
		case d.Full():
			fmt.Fprintf(&b, "\n%s: %s\n", p.paint(red, "the disk of "+printable(d.Path)+" is full"), free)
		case d.Low():
			fmt.Fprintf(&b, "\n%s: %s\n", p.paint(yellow, "the disk of "+printable(d.Path)+" is nearly full"), free)
		}
	}
	if st.Archive.State != api.ArchiveOff && st.Archive.State != "" {
		for _, place := range archiveDestinations(st.Archive) {
			writeArchive(&b, p, place, st.Archive.Encrypted, st.Problems)
		}
		writeVote(&b, p, st.Archive.Vote, st.Problems)
	}
	if len(st.Problems) > 0 {
		fmt.Fprintf(&b, "\n%s\n%s", p.paint(red, "PROBLEMS"), describeFindings(st.Problems))
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	return nil
}

// writeCommands writes the commands that "lsnode on-primary" is running.
func writeCommands(b *strings.Builder, commands []api.Command) {
	if len(commands) > 0 {
		b.WriteByte('\n')
	}
	for _, c := range commands {
		kind := "command"
		if c.Worker {
			kind = "worker"
		}
		fmt.Fprintf(b, "on-primary %s: %s, started %s\n", kind, printable(c.Program), localTime(c.Since.Format(time.RFC3339)))
	}
}

func writeNotices(b *strings.Builder, p palette, st api.Status) {
	if len(st.Notices) > 0 {
		fmt.Fprintf(b, "\n%s\n%s", p.paint(yellow, "NOTICES"), describeFindings(st.Notices))
	}
}

func writeDatabases(b *strings.Builder, p palette, databases []api.Database) {
	table := newTable(p, "DATABASE", "STATE", "EPOCH", "TXID", "SYNCED", "LAG", "BEHIND", "WAL", "PATH")
	for _, db := range databases {
		table.row(db.Name, describeState(db), strconv.FormatUint(db.Epoch, 10), decimal(db.TXID), decimal(db.SyncedTXID),
			formatLag(db), strconv.FormatUint(db.LagTXIDs, 10), formatSize(db.WALBytes), db.Path)
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	for _, db := range databases {
		if db.Error != "" {
			fmt.Fprintf(b, "\n%s: %s\n", printable(db.Name), printableError(db.Error))
		}
		if db.Warning != "" {
			fmt.Fprintf(b, "\n%s: %s\n", printable(db.Name), printableError(db.Warning))
		}
		if db.DamagedPages > 0 {
			fmt.Fprintf(b, "\n%s: %d pages are damaged and will be repaired from another node; if there is none, "+
				"use lsnode rollback\n",
				printable(db.Name), db.DamagedPages)
		}
		if db.Changes != nil && db.Changes.Error != "" {
			fmt.Fprintf(b, "\n%s: change data capture is stalled: %s\n", printable(db.Name), printableError(db.Changes.Error))
		}
		if db.Quarantined > 0 {
			fmt.Fprintf(b, "\n%s: %d commits in quarantine, which the cluster does not have; see lsnode quarantine list\n",
				printable(db.Name),
				db.Quarantined)
		}
	}
}

// writeSinks writes the delivery progress and errors of each change data capture sink.
func writeSinks(b *strings.Builder, p palette, databases []api.Database) {
	table, waits := newTable(p, "SINK", "DATABASE", "SENT", "OF", "TO"), ""
	some := false
	for _, db := range databases {
		if db.Changes == nil {
			continue
		}
		for _, r := range db.Changes.Receivers {
			some = true
			table.row(r.Name, db.Name, decimal(r.TXID), decimal(db.Changes.TXID), r.URL)
			if r.Error != "" {
				waits += fmt.Sprintf("\n%s: delivery of changes from %s is stalled since %s: %s\n",
					p.paint(yellow, printable(r.Name)),
					printable(db.Name), localTime(r.Since), printableError(r.Error))
			}
			if r.Warning != "" {
				waits += fmt.Sprintf("\n%s: database %s: %s\n", p.paint(yellow, printable(r.Name)), printable(db.Name),
					printableError(r.Warning))
			}
		}
	}
	if some {
		b.WriteByte('\n')
		_ = table.print(b) // Writing to a strings.Builder never fails.
		b.WriteString(waits)
	}
}

// quoted reports whether one of the problems contains an error's text. A store's errors are too long to print twice.
func quoted(problems []api.Finding, text string) bool {
	text = strings.Join(strings.Fields(text), " ")
	return slices.ContainsFunc(problems, func(p api.Finding) bool { return strings.Contains(p.Message, text) })
}

// writeArchive writes the state of one destination, without the errors that follow among the problems.
func writeArchive(b *strings.Builder, p palette, a api.ArchivePlace, encrypted bool, problems []api.Finding) {
	how := ""
	if encrypted {
		how = ", encrypted"
	}
	fmt.Fprintf(b, "\narchive %s: %s%s\n", printable(a.URL), p.state(string(a.State)), how)
	if a.Reason != "" && !quoted(problems, a.Reason) && !slices.ContainsFunc(a.Databases,
		func(db api.ArchiveDatabase) bool { return strings.Contains(db.Error, a.Reason) }) {
		fmt.Fprintf(b, "%s\n", printableError(a.Reason))
	}
	writeRetention(b, p, a.Retention)
	if len(a.Databases) == 0 {
		return
	}
	table := newTable(p, "DATABASE", "ARCHIVED", "OF", "BACKLOG", "WAITING", "PROVEN", "TESTED")
	for _, db := range a.Databases {
		of, backlog, waiting := "-", "-", "-"
		if db.At != "" {
			of = localTime(db.At)
		}
		if db.Backlog > 0 {
			backlog = fmt.Sprintf("%s, %s", pluralize(int(db.Backlog), "commit"), formatSize(db.BacklogBytes))
			waiting = time.Duration(db.BacklogSeconds * float64(time.Second)).Round(100 * time.Millisecond).String()
		}
		table.row(db.Name, decimal(db.TXID), of, backlog, waiting, describeRestoreCheck(db.ProvenTXID, db.ProvenAt),
			describeRestoreCheck(db.TestedTXID, db.TestedAt))
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	writeArchiveErrors(b, a.Databases, problems)
}

// writeVote writes whether the archive casts the third vote in a two-host cluster. If the archive's vote is
// enabled, writeVote also warns when the cluster cannot currently survive the loss of a host.
func writeVote(b *strings.Builder, p palette, v *api.ArchiveVote, problems []api.Finding) {
	if v == nil {
		return
	}
	text := map[api.VoteState]string{
		api.VotePossible:    "could be the third voter, so that either host may fail; start a node with --archive-votes",
		api.VoteWaiting:     "is not yet the third voter",
		api.VoteUnneeded:    "is not needed: there are enough voting hosts",
		api.VoteReady:       "is the third voter",
		api.VoteNeeded:      "is needed: writes continue with one host and the archive",
		api.VoteUnreachable: "is the third voter, but is unreachable",
	}[v.State]
	if v.State == api.VoteReady && v.MayFail > 0 {
		text += ": one host may fail"
	}
	fmt.Fprintf(b, "\narchive as a voter: %s\n", cmp.Or(text, printable(string(v.State))))
	if v.MayFail == 0 && v.State != api.VotePossible {
		fmt.Fprintf(b, "%s\n", p.paint(red, "NO HOST MAY FAIL NOW"))
	}
	explained := slices.ContainsFunc(problems, func(p api.Finding) bool { return p.Code == api.CodeVoteUnreachable })
	if v.Error != "" && !explained {
		fmt.Fprintf(b, "archive vote: %s\n", printableError(v.Error))
	}
}

// describeRestoreCheck formats the TXID up to which the archive was shown to be restorable, and the time of
// that check.
func describeRestoreCheck(txid, at string) string {
	if at == "" {
		return "-"
	}
	return fmt.Sprintf("up to %s, %s", decimal(txid), localTime(at))
}

// describeState returns a database's state, followed by a percentage if it reports progress.
func describeState(db api.Database) string {
	if db.Progress == nil {
		if db.State == api.StateUnmade {
			return notCreatedLabel
		}
		return string(db.State)
	}
	return fmt.Sprintf("%s %d%%", db.State, db.Progress.Percent())
}

// notCreatedLabel is the state shown for a database that no application has created yet.
const notCreatedLabel = "not created yet"

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// decimal converts a hexadecimal TXID to decimal. It returns "-" if txid is empty or invalid.
func decimal(txid string) string {
	n, err := strconv.ParseUint(txid, 16, 64)
	if err != nil {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

func formatLag(db api.Database) string {
	switch {
	case db.State == api.StatePrimary, !db.State.Replicated():
		return "-"
	case db.LagUnknown:
		return "unknown"
	case db.LagMS == 0 && db.State == api.StateStreaming:
		return "current"
	case db.LagMS < 10:
		return fmt.Sprintf("%.1f ms", db.LagMS)
	case db.LagMS < 1000:
		return fmt.Sprintf("%.0f ms", db.LagMS)
	default:
		d := time.Duration(db.LagMS * float64(time.Millisecond))
		return d.Round(100 * time.Millisecond).String()
	}
}

func formatSize(bytes int64) string {
	switch n := float64(bytes); {
	case bytes < 10_000:
		return fmt.Sprintf("%d B", bytes)
	case n < 1e6:
		return fmt.Sprintf("%.0f kB", n/1e3)
	case n < 1e9:
		return fmt.Sprintf("%.1f MB", n/1e6)
	default:
		return fmt.Sprintf("%.1f GB", n/1e9)
	}
}
