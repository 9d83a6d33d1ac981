package settings

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/config"
)

// A node without archive settings uses the cluster's. Each node declares its own flags, and all nodes store all
// declarations, which they exchange with the primary in every report. A declaration outlasts its node's death and
// removal. It ends when its node restarts without the flags, or when a member's declaration supersedes that of a
// removed node.
//
// The declarations are not in the Raft log. They hold no secret: an archive URL
// cannot contain credentials, and recipients are public keys.

// Declaration is the archive settings of one node. One without URLs and recipients is withdrawn.
type Declaration struct {
	// Version orders the declarations of one node, and Since those of different nodes. Both are Unix nanoseconds.
	Version    int64           `json:"version"`
	Since      int64           `json:"since,omitempty"`
	URLs       []string        `json:"urls,omitempty"`
	Recipients []string        `json:"recipients,omitempty"`
	Retention  time.Duration   `json:"retention,omitempty"`
	Detail     []time.Duration `json:"detail,omitzero"`
	// Encrypted means that the node has been primary with recipients. Until then, nodes with their own --archive ignore
	// the recipients, so that encryption can be enabled one node at a time.
	Encrypted bool `json:"encrypted,omitempty"`
}

// Declarations holds the newest known Declaration of each node, by node ID. Its methods never modify the receiver.
type Declarations map[string]Declaration

// merge returns the newer of each node's declarations.
func (all Declarations) merge(others Declarations) Declarations {
	merged := Declarations{}
	maps.Copy(merged, all)
	for id, d := range others {
		if d.Version > merged[id].Version {
			merged[id] = d
		}
	}
	return merged
}

// with returns the declarations with that of one node replaced, if it differs.
func (all Declarations) with(id string, d Declaration, now time.Time) Declarations {
	if d.Version = all[id].Version; reflect.DeepEqual(d, all[id]) {
		return all
	}
	d.Version = max(d.Version+1, now.UnixNano())
	return all.merge(Declarations{id: d})
}

// declare returns the declarations with the flags of the node self. A read replica makes no new declaration, because
// its --archive may be merely a source for its replicas.
func (all Declarations) declare(self string, c config.Config, primary bool, now time.Time) Declarations {
	var d Declaration
	if was := all[self]; c.Archive != "" && (!c.Nonvoter || len(was.URLs) > 0) {
		d = Declaration{Since: cmp.Or(was.Since, now.UnixNano()), URLs: c.Archives(), Retention: c.ArchivePolicy.Retention,
			Detail: c.ArchivePolicy.Detail}
		if len(c.ArchiveRecipients) > 0 {
			d.Recipients, d.Encrypted = c.ArchiveRecipients, was.Encrypted || primary
		}
	}
	return all.with(self, d, now)
}

// supersede withdraws those settings of former members that a member declares too. Otherwise they would come back
// into force when the members drop their flags. A newer declaration with other destinations counts only if it is the
// primary's, because it may be a new host's mistake.
func (all Declarations) supersede(primary string, isMember func(id string) bool, now time.Time) Declarations {
	next := all
	for id, d := range all {
		if isMember(id) {
			continue
		}
		var urls, encrypted bool
		for member, m := range all {
			if isMember(member) && len(m.URLs) > 0 &&
				(member == primary || m.Since < d.Since || slices.Equal(m.URLs, d.URLs)) {
				urls, encrypted = true, encrypted || m.Encrypted
			}
		}
		if !urls {
			continue
		}
		var rest Declaration
		if d.Encrypted && !encrypted {
			rest = Declaration{Since: d.Since, Recipients: d.Recipients, Encrypted: true}
		}
		next = next.with(id, rest, now)
	}
	return next
}

// oldest returns the first declaration that was made among those that match, so that a new host's mistake does not
// redirect the others. It returns zero values if none matches.
func (all Declarations) oldest(matches func(Declaration) bool) (node string, found Declaration) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if d := all[id]; matches(d) && (node == "" || d.Since < found.Since) {
			node, found = id, d
		}
	}
	return node, found
}

// Archive is the archive settings with which a node should run.
type Archive struct {
	Declaration
	From string // ID of the node whose destinations are inherited; empty if none are
}

func mayInherit(c config.Config) bool { return !c.NoArchive && !c.Witness && !c.Nonvoter }

// resolve returns the archive settings for a node with the given flags. A witness and a read replica inherit nothing.
func (all Declarations) resolve(c config.Config) Archive {
	a := Archive{Declaration: Declaration{URLs: c.Archives(), Recipients: c.ArchiveRecipients}}
	if !mayInherit(c) {
		return a
	}
	if c.Archive == "" {
		a.From, a.Declaration = all.oldest(func(d Declaration) bool { return len(d.URLs) > 0 })
	}
	if len(a.URLs) > 0 && len(a.Recipients) == 0 {
		_, d := all.oldest(func(d Declaration) bool { return d.Encrypted })
		a.Recipients = d.Recipients
	}
	return a
}

// Configures reports whether c has these destinations and recipients.
func (a Archive) Configures(c *config.Config) bool {
	return slices.Equal(a.URLs, c.Archives()) && slices.Equal(a.Recipients, c.ArchiveRecipients)
}

// Apply returns c with these destinations and recipients.
func (a Archive) Apply(c config.Config) config.Config {
	if c.Archive, c.ArchiveAlso, c.ArchiveRecipients = "", nil, a.Recipients; len(a.URLs) > 0 {
		c.Archive, c.ArchiveAlso = a.URLs[0], a.URLs[1:]
	}
	return c
}
