package health

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// RehearsalAdvice belongs in every message that advises a recovering host to use the recorded cluster's peers or archive.
// A copy of an archive names production's hosts, and an exported file names production's archive.
const RehearsalAdvice = `if this is a rehearsal, do not follow that advice, and see "Rehearse a recovery" in docs/reference/recovery.md`

// Replacement is the evidence that a disaster recovery has replaced a cluster: a newer cluster owns its archive. That
// recovery may have been a mistake, so all advice names both ways forward.
type Replacement struct {
	Archive string   `json:"archive,omitempty"` // URL of the destination; empty if unknown
	Peers   []string `json:"peers,omitempty"`   // addresses of the newer cluster's members; empty if unknown
}

// Effect describes what the replacement means for the older cluster.
func (r Replacement) Effect() string {
	at := ""
	if len(r.Peers) > 0 {
		at = " at " + strings.Join(r.Peers, ", ")
	}
	return fmt.Sprintf("a newer cluster%s has taken %s, where the older cluster's commits are no longer backed up",
		at, strings.TrimSpace("the archive "+r.Archive))
}

// Problem describes the replacement as a problem of the named node of the older cluster.
func (r Replacement) Problem(node string) string {
	return fmt.Sprintf("a recovery has replaced the cluster of %s: %s", node, r.Effect())
}

// MemberRemedy is the advice for a host of the older cluster.
func (r Replacement) MemberRemedy() string {
	return "to join the newer cluster, stop lsnode and the application, move the host's data directory and database files to a " +
		"safe place, because they may have commits that the newer cluster lacks, and add the host again with " + r.peersFlag() + takeBack
}

// JoinRemedy is the advice for a new host that was about to join the older cluster.
func (r Replacement) JoinRemedy() string {
	return "to join the newer cluster, pass " + r.peersFlag() + ", and save the older hosts' files before you add those hosts" + takeBack
}

const takeBack = `; if the archive was taken by mistake, see "Take an archive back" in docs/reference/recovery.md instead`

func (r Replacement) peersFlag() string {
	return "--peers " + shellword.Quote(cmp.Or(strings.Join(r.Peers, ","), "NEWER-HOST"))
}
