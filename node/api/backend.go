package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// What a [Backend] wraps so that the answer's code, and the exit status and
// advice of the command line, fit the cause.
var (
	// ErrNoPrimary: the cluster has no primary at present. 503; it may be tried
	// again.
	ErrNoPrimary = errors.New("no node is primary at present")
	// ErrLineLost: the awaited commit was on a line that the cluster's history
	// has left. It will never be reached. 410.
	ErrLineLost = errors.New("the cluster's history has left the line of that commit")
	// ErrUnknownDatabase: this node replicates no database of that name. 404.
	ErrUnknownDatabase = errors.New("no such database")
	// ErrNotPrimary: only the primary can do it, and this node is another. 421.
	ErrNotPrimary = errors.New("this node is not the primary")
	// ErrNotServed: the database is not captured at the moment. 503.
	ErrNotServed = errors.New("the database is not captured at the moment")
	// ErrUnconfirmed: this node can't find out any more whether it was reached.
	// 504.
	ErrUnconfirmed = errors.New("this node is not primary any more")
	// ErrUnknownNode: the cluster has no member of that name. 404.
	ErrUnknownNode = errors.New("no such node")
	// ErrFewCopies: too few of the nodes that keep databases answer for a majority to
	// have a copy, though with a witness there is one to elect a primary. 503.
	ErrFewCopies = errors.New("too few nodes that keep databases answer")
	// ErrRefused: it can't be done as things stand (the target is behind, the
	// node to be removed is alive …); the text says what to do. 409.
	ErrRefused = errors.New("refused")
)

// Backend is the node behind a [Server]. Any number of requests may call any of
// its methods at once.
type Backend interface {
	// Status returns what the node knows now. It is called for each probe of a
	// load balancer, so it must neither block nor do I/O. Role is primary only
	// while applications may write here.
	Status(ctx context.Context) Status

	// Ready returns nil when every database is served (primary or streaming),
	// otherwise what is missing: an [*Error] with Unmade if that is for an application to
	// make. It neither blocks nor does I/O.
	Ready() error

	// Wait returns nil once the database here shows the commit of pos to
	// readers. Errors: ErrUnknownDatabase, ErrLineLost, or ctx's error when its
	// deadline comes first.
	Wait(ctx context.Context, db string, pos walstream.Position) error

	// Sync returns once everything that was committed to the database before the
	// call is durable on a majority of the voters. Errors: ErrNotPrimary,
	// ErrUnknownDatabase, ErrNotServed, or a [*NotSynced] that wraps ctx's error
	// when its deadline comes first, ErrUnconfirmed when the term ends first, ErrFewCopies
	// at once when it can't be reached.
	Sync(ctx context.Context, db string) (Synced, error)

	// Verify compares what all nodes have of a database at one position. deep:
	// each reads every page from disk, and has repaired what is damaged. Only the
	// primary can do it. Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed,
	// ctx's; what is wrong with a node is in its part of the answer.
	Verify(ctx context.Context, db string, deep bool) (Verified, error)

	// Rollback gives a database the content of an earlier point, read from the
	// archive, as a new transaction on top: it ships like any commit, and the state
	// that it leaves is in the archive before. It is durable on a majority on return.
	// preview: only what would be done is found out. Only the primary can do it.
	// Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused, ctx's;
	// before the transaction is committed they leave everything as it was, and a
	// later one says that it has happened.
	Rollback(ctx context.Context, db string, to Point, preview bool) (RolledBack, error)

	// Snapshot writes a database whole to the archive, with everything that was
	// committed before the call, and returns once it is there. Only the primary can
	// do it. Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused
	// (there is no archive), the archive's, ctx's.
	Snapshot(ctx context.Context, db string) (Snapshotted, error)

	// Switchover hands the primary's role to the named node, or, if to is
	// empty, to the one that is best placed. It returns once the new primary is
	// open for writing. It may be called on any node. Errors: ErrNoPrimary,
	// ErrUnknownNode, ErrRefused, ctx's. After an error the primary is what it
	// was, unless the error says otherwise.
	Switchover(ctx context.Context, to string) error

	// Overview returns what this node and the others say of themselves. It asks
	// those, for a second at most, and less often than it is called.
	Overview(ctx context.Context) Overview

	// History returns the changes of primary that the cluster has kept. It neither
	// blocks nor does I/O.
	History(ctx context.Context) History

	// Drill kills the primary's lsnode, as a crash would, if the others can elect
	// another one. It may be called on any node; on the primary the answer may be
	// lost. Errors: ErrNoPrimary, ErrRefused, ctx's.
	Drill(ctx context.Context) (Killed, error)

	// Leave takes this node out of its cluster and makes it stop: the primary
	// hands over first. Its copies stay, fenced. Errors: ErrRefused, ctx's.
	Leave(ctx context.Context) error

	// Remove takes another node, which is not alive, out of the cluster, by
	// name or ID. It may be called on any node; the change is committed on
	// return. Errors: ErrNoPrimary, ErrUnknownNode, ErrRefused, ctx's.
	Remove(ctx context.Context, node string) error

	Maintenance
}

// Synced is the answer to a sync: up to where the database is durable on a
// majority, and on which nodes that was known to be so.
type Synced struct {
	Bookmark string   `json:"bookmark"`
	TXID     string   `json:"txid"`
	Nodes    []string `json:"nodes"`
	Archived bool     `json:"archived,omitempty"` // that was asked for, and the archive has it too
	// OpenMS is for how long applications have been able to write here, in milliseconds: what was
	// committed before may have been taken back. 0: since the node's start.
	OpenMS int64 `json:"open_ms,omitempty"`
}

// ArchiveSyncer is a [Backend] that has an archive.
type ArchiveSyncer interface {
	// Archived returns once everything that was committed to the database before the
	// call is in the archive. Errors: ErrNotPrimary, ErrUnknownDatabase, ErrNotServed,
	// ErrRefused (there is no archive), the archive's, ctx's.
	Archived(ctx context.Context, db string) error
}

// Verified is the answer to a verification.
type Verified struct {
	Database string         `json:"database"`
	TXID     string         `json:"txid"`     // at which all nodes were compared
	Checksum string         `json:"checksum"` // of the primary at it
	Nodes    []VerifiedNode `json:"nodes"`
}

// Equal tells whether all nodes have what the primary has, undamaged.
func (v Verified) Equal() bool {
	return !slices.ContainsFunc(v.Nodes, func(n VerifiedNode) bool { return !n.Equal })
}

// VerifiedNode is what one node has.
type VerifiedNode struct {
	Node      string            `json:"node"`
	Equal     bool              `json:"equal"`
	TXID      string            `json:"txid"`
	Checksum  string            `json:"checksum"`
	PagesRead uint32            `json:"pages_read"`      // from disk; 0 unless deep
	Damaged   int               `json:"damaged"`         // pages that were not what was written
	Pages     map[uint32]string `json:"pages,omitempty"` // some of them, and what was wrong
	Repaired  bool              `json:"repaired"`        // they are what they should be now
	Error     string            `json:"error,omitempty"` // why it could not be compared
}

// NotSynced says that a position is not known to be on a majority.
type NotSynced struct {
	Database string
	Position walstream.Position // that was to be reached
	Nodes    []string           // that have it
	Reached  walstream.TXID     // that a majority has; 0: none of this term is known to be there
	Err      error
}

// Error says which nodes have what.
func (e *NotSynced) Error() string {
	have := "no node"
	if len(e.Nodes) > 0 {
		have = strings.Join(e.Nodes, ", ")
	}
	has := ""
	if e.Reached != 0 {
		has = fmt.Sprintf(", which has %s", e.Reached)
	}
	return fmt.Sprintf("sync %s: transaction %s is not on a majority%s: %s has it: %v", e.Database, e.Position.TXID, has,
		have, e.Err)
}

// Unwrap returns what kept it from a majority.
func (e *NotSynced) Unwrap() error { return e.Err }
