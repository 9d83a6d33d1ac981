package reconcile

import "strings"

// Place is what the database's path leads to.
type Place int

// The places.
const (
	Same    Place = iota // the file that this node has open, or one that can be opened
	Nothing              // no file, or an empty one
	Held                 // an empty database that lsnode has put there, and that nobody can write to
	Another              // another file than the one that is open, another -wal, or a WAL that disagrees with its index
)

// Content is what SQLite reads in a file, compared with this node's log.
type Content int

// The contents.
const (
	Differs  Content = iota // from every state that the log has had
	FewWrong                // it is the log's end but for one or two pages, of which none is the first
	Earlier                 // the log has had just that
	AtEnd                   // the log ends with it
)

// Observation is what is known of a database's file. What a field before has decided need not be looked
// for: the zero value never permits anything.
type Observation struct {
	Place     Place
	Still     bool // nobody has changed anything there for a moment
	Readable  bool // by SQLite, as a database
	Closed    bool // it says "read-only", in the file itself and in what its WAL has of the first page
	Open      bool // applications can have written to it, as the record beside it says
	Mine      bool // that record is of this very file
	Odd       bool // this node, as primary, has seen in it what no application had committed
	Released  bool // an operator has released it
	Whole     bool // it had all of the log when lsnode ended, or since the host has started
	Continues bool // its WAL goes on where the log ends
	Below     bool // what was captured lies below that
	Commits   bool // there are commits beyond the log's end
	Newer     bool // the counters in its header are not behind the log's
	Content   Content
	Suffices  bool // the log has all pages that differ from its end
	Tail      bool // the log has commits that the cluster has not
	Newest    bool // this node is about to be primary, and the next term begins where its log ends
	Alone     bool // no other node that answers has a copy
}

// String names what is seen, for logs.
func (o Observation) String() string {
	said := []string{
		[]string{"same file", "no file", "a held place", "another file"}[o.Place],
		[]string{"differs", "few pages wrong", "earlier", "at the log's end"}[o.Content],
	}
	for _, f := range []struct {
		is   bool
		name string
	}{
		{!o.Still, "changing"}, {!o.Readable, "unreadable"}, {o.Closed, "closed"}, {o.Open, "recorded as open"},
		{o.Mine, "the recorded file"},
		{o.Odd, "odd"}, {o.Released, "released"}, {o.Whole, "whole"}, {o.Continues, "WAL continues"},
		{o.Below, "captured lies below"},
		{o.Commits, "commits on top"}, {o.Newer, "counters not behind"}, {o.Suffices, "log suffices"},
		{o.Tail, "log has a tail"},
		{o.Newest, "about to be primary"}, {o.Alone, "nobody else has a copy"},
	} {
		if f.is {
			said = append(said, f.name)
		}
	}
	return strings.Join(said, ", ")
}
