package archiving

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// This file decides who may write to an archive. It does no I/O.
//
// Restores read the highest epoch, so a writer replaces whatever its own history lacks. A cluster therefore writes only
// if its history descends from what the destination holds now. The cluster's ID, its token and a higher epoch are no
// evidence of that, because rehearsals and disk images have them too. The evidence is either cluster.json, if it names
// a term of this cluster, or else the newest state of every database. A bootstrap creates that evidence by restoring
// those states.
//
// There are two exceptions, and both need an epoch that this cluster wrote to the destination: a cluster that was reset
// to a disk image replaces its own abandoned history, and --adopt-archive takes a destination back.

// claimant is a cluster that wants to write to a destination, as one of its nodes sees it.
type claimant struct {
	*state.State
	keys      [][]byte // archive keys of the cluster's tokens
	address   string   // of this node
	peers     []string // addresses of the other members
	sole      bool     // this node is the only voter
	adopt     bool     // the operator has passed --adopt-archive
	restored  bool     // this process has bootstrapped the cluster from this destination alone
	held      bool     // this process has written to the destination
	refusedAt uint64   // the archive's epoch when this data directory was found to be a copy, or 0
}

// holdings describes the databases in a destination. It may omit some once their evidence cannot change the ruling.
type holdings struct{ databases []heldDatabase }

// heldDatabase describes one database of which a destination holds data.
type heldDatabase struct {
	name    string
	highest walstream.Epoch // of its folders
	// manifests holds the newest readable manifest, and the newest one that the claimant wrote. Either may be absent.
	manifests []layout.Epoch
	// head is the state that a plain restore returns. It has only an epoch if it is unreadable, or if the claimant wrote
	// the newest manifest.
	head walstream.Position
	// ancestors holds positions that the claimant descends from through earlier recoveries, according to its other
	// destinations. It may be empty if the claimant's own history is enough.
	ancestors []walstream.Position
}

// ruling is the result of [claimant.judge]. The zero value admits the claimant.
type ruling struct {
	survey    bool   // the record is not enough; judge again with the holdings
	refusal   string // why the claimant must not write
	unrelated bool   // --adopt-archive does not lift the refusal
	take      bool   // the claimant must replace the record, unless the recorded members respond
	probe     bool   // the claimant must not write if the recorded members respond
	watch     bool   // the claimant must not write if the recorded primary is still uploading
	reset     bool   // the claimant abandons the recorded history, which must be reported
	overtake  uint64 // if nonzero, the claimant must first move above this epoch
}

const takenOver = "another instance has taken it over"

// judge decides whether the claimant may write to a destination. o is the destination's record, or zero if it has none.
// h is nil until a ruling asks for it. judge assumes that the claimant's primary is not deposed.
func (c claimant) judge(o owner.Owner, h *holdings) ruling {
	lockedOut := o.Cluster != "" && (o.Cluster != c.ClusterID || !o.ProvedBy(c.keys...) || o.Floor > c.Began())
	if !lockedOut && c.recordedIn(o) {
		r := c.judgeOwnRecord(o)
		if r.refusal != "" && c.adopt {
			return ruling{take: true}
		}
		return r
	}
	taken := lockedOut || c.laterTerm(o)
	switch {
	case taken && !c.adopt:
		return ruling{refusal: takenOver}
	case c.restored && !taken:
		return ruling{}
	case h == nil:
		return ruling{survey: true}
	}
	lacking := slices.IndexFunc(h.databases, func(d heldDatabase) bool { return !c.continues(o, d) })
	wrote := slices.ContainsFunc(h.databases, func(d heldDatabase) bool { return slices.ContainsFunc(d.manifests, c.wrote) })
	if lacking >= 0 && (!wrote || !c.adopt) {
		d := h.databases[lacking]
		return ruling{unrelated: !wrote,
			refusal: fmt.Sprintf("it holds commits of database %s, up to epoch %d, that this cluster lacks", d.name, d.head.Epoch)}
	}
	if lacking >= 0 || taken {
		return ruling{take: true}
	}
	// The recorded cluster may be idle instead of lost, unless this cluster's bootstrap has checked that and locked it out.
	unchecked := o.Epoch > 0 && (o.Floor == 0 || c.Began()-o.Floor > layout.ResetSkip)
	r := ruling{probe: unchecked, watch: unchecked}
	for _, d := range h.databases {
		if uint64(d.highest) > c.Primary.Epoch {
			r.reset, r.overtake = true, max(r.overtake, uint64(d.highest))
		}
	}
	return r
}

// judgeOwnRecord decides on a record that the claimant or a disk image of it wrote. An image that replaces the cluster
// must move above the archive's epoch, and an image that runs beside the cluster must not write at all.
func (c claimant) judgeOwnRecord(o owner.Owner) ruling {
	listed := slices.ContainsFunc(o.Members, func(m owner.Member) bool { return m.Address == c.address })
	strangers := slices.ContainsFunc(o.Members, func(m owner.Member) bool {
		return m.Address != c.address && !slices.Contains(c.peers, m.Address)
	})
	later, replace := c.laterTerm(o), ruling{}
	if later {
		replace = ruling{reset: true, overtake: o.Epoch}
	}
	switch {
	case o.Epoch == c.Primary.Epoch && !later:
		return ruling{}
	// The operator has chosen this cluster, with --adopt-archive or with lsnode recover.
	case o.Term.Began != 0 && o.Term.Node == "" && (listed || !later), o.Recovered != c.Recovered:
		return replace
	// Restarts raise a copy's epoch until it looks like a successor. Only the operator's choice skips further.
	case c.refusedAt != 0 && !state.FromRecovery(c.Primary.Epoch, c.refusedAt):
		return ruling{refusal: "this node was started from an image or a copy while another instance used the archive"}
	case !later && !c.missed(o): // an ordinary successor, unless the recorded primary is this node at another address
		return ruling{watch: c.sole && !c.held && !listed && o.Term.Node == c.Primary.Node && !o.Term.Stopped}
	case later && c.held:
		return ruling{refusal: takenOver}
	case strangers && !o.Term.Stopped:
		return ruling{refusal: "it has a history that this node lacks, and its cluster may still be running at other addresses"}
	}
	replace.reset, replace.watch = true, !o.Term.Stopped
	return replace
}

func termOf(s *state.State) owner.Term {
	return owner.Term{Began: s.Began(), Node: s.Primary.Node, Since: s.Primary.Since}
}

// laterTerm reports whether o records a higher epoch than the claimant's, or another term with the same number.
func (c claimant) laterTerm(o owner.Owner) bool {
	return o.Epoch > c.Primary.Epoch || o.Epoch == c.Primary.Epoch && !o.Term.Since.Equal(c.Primary.Since)
}

// recordedIn reports whether the claimant or a disk image of it wrote o. Older versions record no term.
func (c claimant) recordedIn(o owner.Owner) bool {
	return o.Term.Began == c.Began() || o.Epoch >= c.Began() && (o.Term.Began == 0 || c.knows(o.Term.Node))
}

// missed reports whether o records a term that the claimant would remember if it were in its past. The loser of an
// "lsnode recover" also leaves such a term, but package owner has already decided on that.
func (c claimant) missed(o owner.Owner) bool {
	return o.Term.Node != "" && o.Refused == 0 && len(c.Failovers) > 0 && o.Epoch >= c.Failovers[0].Epoch &&
		!slices.ContainsFunc(c.Failovers, func(f state.Failover) bool { return f.Epoch == o.Epoch && f.Promoted.Equal(o.Term.Since) })
}

// knows reports whether a node is a member or was a primary of the claimant. Node IDs are random, and a bootstrap does
// not restore them.
func (c claimant) knows(node string) bool {
	_, member := c.Nodes[node]
	return member || slices.ContainsFunc(c.History, func(t state.Term) bool { return t.Node == node })
}

// wrote reports whether the claimant or a disk image of it wrote a manifest.
func (c claimant) wrote(m layout.Epoch) bool {
	return m.Cluster == c.ClusterID && uint64(m.Epoch) >= c.Began() && c.knows(m.Node)
}

// continues reports whether the claimant's history of a database includes the archived one.
func (c claimant) continues(o owner.Owner, d heldDatabase) bool {
	sameID := o.Cluster == c.ClusterID
	if len(d.manifests) > 0 {
		if c.wrote(d.manifests[0]) {
			return true
		}
		sameID = sameID || d.manifests[0].Cluster == c.ClusterID
	}
	if sameID && (c.IsUnregistered(d.name) || d.head.Compare(c.Deleted[d.name]) <= 0) {
		return true
	}
	// A destination may lag behind the one that the claimant was restored from. Positions of different recoveries and
	// resets are not comparable, and their epochs are at least layout.ResetSkip apart.
	includes := func(start walstream.Position) bool {
		return restore.Head{Position: d.head}.Is(start) && (sameID || d.head.Checksum != 0) ||
			sameID && uint64(start.Epoch) < c.Began() && d.head.TXID < start.TXID &&
				d.head.Epoch <= start.Epoch && start.Epoch < d.head.Epoch+layout.ResetSkip
	}
	return slices.ContainsFunc(c.History, func(t state.Term) bool { return includes(t.Start[d.name]) }) ||
		slices.ContainsFunc(d.ancestors, includes)
}
