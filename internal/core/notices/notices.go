// Package notices derives what an operator should know about a cluster, although it does not fail the health check.
package notices

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// maxNamed is the number of nodes up to which a notice names them.
const maxNamed = 3

// list collects the notices of one status.
type list struct {
	api.Status
	all []api.Finding
}

// Of returns the notices of a status, except those that would repeat one of its problems. The result is never nil.
func Of(st api.Status) []api.Finding {
	l := list{Status: st, all: []api.Finding{}}
	l.voters()
	l.members()
	l.settings()
	l.token()
	l.local()
	l.structure()
	return l.all
}

func (l *list) add(kind, remedy, format string, values ...any) {
	l.all = append(l.all, api.Finding{Kind: kind, Remedy: remedy, Message: oneLine(format, values...)})
}

// oneLine formats a message, and joins the lines of any error in it.
func oneLine(format string, values ...any) string {
	return strings.Join(strings.Fields(fmt.Sprintf(format, values...)), " ")
}

func (l *list) hasProblem(kind, node string) bool {
	return slices.ContainsFunc(l.Problems, func(p api.Finding) bool { return p.Kind == kind && p.Node == node })
}

// nodes adds one notice for the nodes that match and have no problem of that kind. The format receives their names.
func (l *list) nodes(kind, remedy, format string, match func(api.Node) bool) {
	var names []string
	for _, n := range l.Nodes {
		if match(n) && !l.hasProblem(kind, n.Name) {
			names = append(names, n.Name)
		}
	}
	if len(names) > maxNamed {
		l.add(kind, remedy, format, fmt.Sprint(len(names), " nodes"))
	} else if len(names) > 0 {
		l.add(kind, remedy, format, strings.Join(names, ", "))
	}
}

// voters adds what limits a failover.
func (l *list) voters() {
	if p := l.Paused; p != nil && !l.hasProblem(health.KindPause, "") {
		l.add(health.KindPause, "run lsnode resume to enable it", "PAUSED since %s, on %s: automatic failover is disabled", p.Since, p.By)
	}
	// Full disks and failing replication are problems. Without them, the note has only --no-promote and blocked UDP.
	working := slices.Clone(l.Nodes)
	for i := range working {
		working[i].DiskFull, working[i].Problem = false, ""
	}
	vote := l.Archive.Vote
	voters := api.CountVoters(working, vote)
	if voters.Note != "" {
		l.add(health.KindCluster, "", "%s", voters.Note)
	}
	switch {
	case l.Primary == "":
	case len(l.Voters.Dead) > 0:
		l.add(health.KindNode, "", "%s", health.Tolerance(l.Voters.MayFail))
	case l.Voters.MayFail == 0 && (voters.MayFail > 0 || vote != nil && vote.State != api.VotePossible):
		l.add(health.KindNode, "", "no host may fail now")
	}
}

// members adds the other nodes' versions, and the trouble of read replicas.
func (l *list) members() {
	if versions := l.Versions(); len(versions) > 1 {
		l.add(health.KindCluster, "upgrade all nodes to the same version, the primary last",
			"The nodes run different versions: %s", strings.Join(versions, ", "))
	}
	if len(l.Newer) > 0 {
		l.add(health.KindCluster, "this node stops if it receives data that it cannot read",
			"UPGRADE THIS NODE: %s runs a newer version", strings.Join(l.Newer, ", "))
	}
	const askThere = "run lsnode status there to see the reason"
	l.nodes(health.KindNode, "start the host, or run lsnode remove", "the read replica is down on %s",
		func(n api.Node) bool { return n.ReadReplica && !n.Alive && !n.Ephemeral })
	l.nodes(health.KindDatabase, askThere, "the replicas are not current on %s",
		func(n api.Node) bool { return !n.Voter && n.Problem != "" && l.Primary != "" })
	l.nodes(health.KindApplication, askThere, "the application is failing on %s",
		func(n api.Node) bool { return n.Name != l.Node && n.Application == api.ApplicationFailing })
	l.nodes(health.KindApplication, askThere, "the job worker is failing on %s",
		func(n api.Node) bool { return n.Name != l.Node && n.JobWorker == api.ApplicationFailing })
}

func (l *list) settings() {
	s := l.Settings
	if s == nil {
		return
	}
	for _, m := range s.Missing {
		if f := MissingFlag(m); !slices.ContainsFunc(l.Problems, func(p api.Finding) bool { return p.Message == f.Message }) {
			l.all = append(l.all, f)
		}
	}
	for _, d := range s.Differences {
		if slices.ContainsFunc(s.Missing, func(m api.MissingFlag) bool { return m.Setting == d.Setting }) {
			continue
		}
		remedy := "use the same value on all nodes"
		switch d.Setting {
		case "exec", "exec-dir":
			remedy = "they have different releases, so deploy to all hosts"
			if slices.ContainsFunc(l.Nodes, deploys) {
				remedy = "a deploy is in progress"
			}
		case "exec-on":
			remedy = "a follower with --exec-on always serves reads from its own copy of the application, so use the same value on all voters"
		case "nats":
			remedy = "commits arrive late between a node with that flag and one without, so set it on all nodes or on none"
		case "archive-failover":
			remedy = "backups do not fail over from a host without that flag, so set it on all hosts that can become primary"
		}
		l.add(health.KindCluster, remedy, "SETTINGS: --%s on %s differs from %s", d.Setting, strings.Join(d.Nodes, ", "), strings.Join(d.Others, ", "))
	}
	l.nodes(health.KindArchive, "backups stop after a failover to that host, so run lsnode status there", "%s cannot write to the archive",
		func(n api.Node) bool { return slices.Contains(s.CannotArchive, n.Name) })
	l.nodes(health.KindUnknown, "", "settings not compared: no report from %s (just started)",
		func(n api.Node) bool { return n.Alive && slices.Contains(s.Unreported, n.Name) })
}

// deploys reports whether a deploy is in progress on a node.
func deploys(n api.Node) bool {
	return n.Application == api.ApplicationRestarting || n.JobWorker == api.ApplicationRestarting
}

// missingEffects says what happens while a host without the flag is primary.
var missingEffects = map[string]string{
	"proxy":        "write requests through the proxies fail",
	"exec-primary": "no job worker runs",
	"on-promote":   "the application may stay read-only",
}

// MissingFlag describes a missing flag, as a notice or as a problem.
func MissingFlag(m api.MissingFlag) api.Finding {
	others := strings.Join(m.Others, ", ")
	return api.Finding{Kind: health.KindApplication, Node: m.Node, Code: api.CodeMissingFlag,
		Message: fmt.Sprintf("SETTINGS: %s lacks the --%s of %s, so %s while %[1]s is primary", m.Node, m.Setting, others,
			cmp.Or(missingEffects[m.Setting], "the cluster behaves differently")),
		Remedy: fmt.Sprintf("restart %s with --%s, or with --no-promote", m.Node, m.Setting)}
}

func (l *list) token() {
	if l.Token.Error != "" {
		l.add(health.KindCluster, "", "this node's token: %s", l.Token.Error)
	}
	r := l.Token.Rotation
	if r == nil {
		return
	}
	waiting := slices.Clone(r.Waiting)
	if r.Archive {
		waiting = append(waiting, "the archive")
	}
	l.add(health.KindCluster, "", "token: rotation in progress since %s, on %s: phase %s, waiting for %s",
		r.Since, r.By, r.Phase, strings.Join(waiting, ", "))
	if r.ArchiveError != "" {
		l.add(health.KindArchive, "", "the rotation cannot update the archive: %s", r.ArchiveError)
	}
}

// Self returns the responding node's entry among the members, or the zero value.
func Self(st api.Status) api.Node {
	if i := slices.IndexFunc(st.Nodes, func(n api.Node) bool { return n.Name == st.Node }); i >= 0 {
		return st.Nodes[i]
	}
	return api.Node{}
}

// RefusedReplicas describes the files that a read replica refuses to update, in at most one notice or problem.
func RefusedReplicas(st api.Status) []api.Finding {
	var refused []api.Database
	for _, db := range st.Databases {
		if db.State == api.StateRefused && db.Path != "" { // other rejected entries of --db-dir have no path
			refused = append(refused, db)
		}
	}
	if len(refused) == 0 {
		return nil
	}
	message := oneLine("%s on %s is refused, so applications there may read old rows: %s", refused[0].Name, st.Node, refused[0].Error)
	if len(refused) > 1 {
		message += fmt.Sprintf(" (%d databases are affected)", len(refused))
	}
	final := slices.ContainsFunc(refused, func(db api.Database) bool { return db.ErrorCode == api.CodeNeedsOperator })
	return []api.Finding{{Kind: health.KindDatabase, Node: st.Node, Transient: !final, Message: message, Remedy: "see docs/troubleshooting.md"}}
}

// local adds the notices about the responding node and its archive.
func (l *list) local() {
	if Self(l.Status).Ephemeral {
		l.all = append(l.all, RefusedReplicas(l.Status)...)
	}
	if n := len(l.LocalFiles); n > 0 {
		files := strings.Join(l.LocalFiles[:min(n, maxNamed)], ", ")
		if n > maxNamed {
			files += fmt.Sprintf(" and %d more, which lsnode status --json lists", n-maxNamed)
		}
		l.add(health.KindDatabase, "keep caches and copies outside --db-dir, because a primary replicates every database there",
			"%s has files that are not replicated: %s", l.Node, files)
	}
	if l.FailedWrites > 0 {
		l.add(health.KindApplication, "the application's log shows whether a scanner sent them; the first commit ends this notice",
			"%d write requests have failed with status 500 on %s, while others succeed", l.FailedWrites, l.Node)
	}
	if l.Clock != "" && !slices.ContainsFunc(l.Problems, func(p api.Finding) bool { return p.Code == health.CodeClockJump }) {
		l.add(health.KindNode, "", "CLOCK: %s", l.Clock)
	}
	if l.Guard.State == api.GuardAbsent {
		l.add(health.KindNode, "", "this node currently has no guard: %s", cmp.Or(l.Guard.Error, "the guard is not responding"))
	}
	if l.NATS != nil && l.NATS.Error != "" {
		l.add(health.KindNetwork, "", "this node cannot use the NATS server: %s", l.NATS.Error)
	}
	blocked := slices.ContainsFunc(l.Archive.Databases, func(db api.ArchiveDatabase) bool { return db.Warning != "" })
	if blocked || l.Archive.Retention != nil && l.Archive.Retention.Held {
		l.add(health.KindArchive, "the archive's status gives the reason", "old archive objects do not expire")
	}
}
