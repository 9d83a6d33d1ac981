package guard

import (
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
)

// Database identifies a database that applications may write to.
type Database struct {
	Name string `json:"name"`
	Path string `json:"path"`
	// Locked means that the node could not write the fence mark, and holds the write lock to block writers
	// instead.
	Locked bool `json:"locked,omitempty"`
}

// table holds the part of the node's state that rarely changes. It is stored as JSON after the page.
type table struct {
	Node   string         `json:"node"` // node ID
	Margin time.Duration  `json:"margin"`
	Lease  time.Duration  `json:"lease"`
	Voters []cluster.Peer `json:"voters"` // The other voters, which the guard notifies after fencing.
	// Databases lists the databases that are, or may be, unfenced.
	Databases []Database `json:"databases"`
}

func (t table) has(name string) bool {
	return slices.ContainsFunc(t.Databases, func(d Database) bool { return d.Name == name })
}

// locked reports whether the node has announced, with [Client.Locked], that it holds the database's write
// lock to keep writers out.
func (t table) locked(name string) bool {
	return slices.ContainsFunc(t.Databases, func(d Database) bool { return d.Name == name && d.Locked })
}

// with returns a sorted copy of t.Databases in which db is added or replaces the entry of the same name.
func (t table) with(db Database) []Database {
	all := append(t.without(db.Name), db)
	slices.SortFunc(all, func(a, b Database) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (t table) without(name string) []Database {
	return slices.DeleteFunc(slices.Clone(t.Databases), func(d Database) bool { return d.Name == name })
}
