package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// RecoverAfter is how long a node must have gone without a primary before it mentions "lsnode recover". A node that has
// just started, or has just lost contact, counts hosts as down that are not.
const RecoverAfter = 20 * time.Second

// Situation is what one node knows about the hosts that are down. Its methods are the only source of advice about
// them, so that no two messages disagree.
type Situation struct {
	Down    []string // the voters that this node counts as down
	Unheard []string // the members that do not count as down yet, because they or this node have only just started
	// Majority means that the other voters are a majority. An archive that votes counts unless it is known to fail.
	Majority bool
	MayFail  int // how many more hosts may fail

	Primary   bool          // a live primary is known
	NoPrimary time.Duration // otherwise, for how long this node has known none
	Paused    bool          // automatic failover is paused
	Awaits    string        // the last primary, if this node's election waits for it
	// ElectionError says why this node's last election failed, while it knows no primary.
	ElectionError string
	// MissedRecovery means that a host that is down has recovered the cluster without this node.
	MissedRecovery bool
	// Replaced is set if this node knows that a disaster recovery has replaced its cluster.
	Replaced *Replacement
	// RecoveredReplica means that this node has run with --nonvoter ever since "lsnode recover", and so keeps the primary role.
	RecoveredReplica bool
	ArchiveFailover  bool // this node has --archive-failover

	TooOld []string // the running members whose version is no longer supported

	Witness bool // this node has no databases
	// Informed is a live voter, if this node has no vote. Only voters take part in elections and use the archive's vote.
	// For a read replica, it can also be the second of two hosts.
	Informed string
}

const noMajority = "no majority is left that this node can reach, and writes need one"

// LacksMajority reports whether this node has no primary because too many voters are down.
func (s Situation) LacksMajority() bool { return len(s.Down) > 0 && !s.Majority && !s.Primary }

// Cause returns why this node has no primary, or "" if that is unknown.
func (s Situation) Cause() string {
	switch {
	case s.MissedRecovery:
		return "the cluster was recovered without this node, and the recovered host is unreachable"
	case s.LacksMajority():
		return noMajority
	}
	return s.ElectionError
}

// Tolerance describes how many more hosts may fail, in addition to those that are down.
func Tolerance(mayFail int) string {
	switch mayFail {
	case 0:
		return "no other host may fail now"
	case 1:
		return "one more host may fail"
	}
	return fmt.Sprintf("%d more hosts may fail", mayFail)
}

// Note describes the voters that are down, and what to do. It returns "" if there is nothing to do.
func (s Situation) Note() string {
	if s.MissedRecovery {
		return s.Cause() + ": " + s.Remedy()
	}
	if len(s.Down) == 0 {
		return ""
	}
	who := s.Down[0] + " is a voter and is down"
	if len(s.Down) > 1 {
		who = strings.Join(s.Down, ", ") + " are voters and are down"
	}
	effect := Tolerance(s.MayFail)
	if !s.Majority && !s.Primary {
		effect = noMajority
	}
	remedy := s.Remedy(s.Down...)
	return who + ": " + effect + ". " + strings.ToUpper(remedy[:1]) + remedy[1:]
}

// Remedy returns what to do about the named hosts, which are down. It names a command only if that can succeed now, and
// states what the command loses.
func (s Situation) Remedy(hosts ...string) string {
	start, lost, remove := "start the host or repair the network", "it is permanently lost", "run lsnode remove "+strings.Join(hosts, " ")
	if len(hosts) > 1 {
		start, lost = "start the hosts or repair the network", "they are permanently lost"
	}
	where := "this node"
	if s.Witness {
		where = "a node that has the databases"
	}
	switch {
	case s.Replaced != nil && (s.MissedRecovery || !s.Primary): // "lsnode recover" would revive a cluster whose commits reach no backup
		return "a recovery has replaced this cluster; " + s.Replaced.MemberRemedy()
	case s.MissedRecovery:
		return "start that host or repair the network, and this node joins it. If that host is permanently lost, stop all nodes, and " +
			"either start from the archive or run lsnode recover on one, which discards the commits since the recovery"
	case s.Primary && s.Majority:
		return fmt.Sprintf("%s. If %s, %s", start, lost, remove)
	case len(hosts) == 1 && hosts[0] == s.Awaits:
		return fmt.Sprintf("%s. If %s, %s, which loses the commits that only it has", start, lost, remove)
	case s.Majority && s.Paused:
		return start + ", or run lsnode resume to let another node take over"
	case s.Primary || s.Majority || s.NoPrimary < RecoverAfter:
		return start + ", and check the status again"
	case s.Informed != "":
		return start + ", and see the status on " + s.Informed
	}
	return fmt.Sprintf("%s. If the voters that are down are permanently lost, stop %s and run lsnode recover there, "+
		"which loses the commits that it lacks", start, where)
}

// JoinRemedy returns what to do with a new node that has found members of its archive's cluster at the given addresses.
// Only a primary can admit a node.
func JoinRemedy(addresses []string, noPrimary bool) string {
	if noPrimary {
		return "no primary of that cluster responds to admit a node, so start its other hosts. If they are permanently lost, " +
			"lsnode status at " + strings.Join(addresses, " or ") + " says whether lsnode recover is needed there; " +
			"or stop those nodes to recover from the archive"
	}
	return "join it with lsnode join --peers " + shellword.Quote(strings.Join(addresses, ",")) +
		" and the same flags (lsnode run --or-join does so automatically)"
}
