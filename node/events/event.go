package events

import (
	"encoding/json"
	"fmt"
	"time"
)

// Type is what kind of thing has happened. The texts are a contract.
type Type string

// The types of events.
const (
	// Started: the node's process has begun. Stopped: it ends in order.
	Started Type = "started"
	Stopped Type = "stopped"
	// Role: this node has another role now; Role and Was say which, Reason why.
	Role Type = "role"
	// Primary: the cluster has another primary; Primary and Was are names.
	Primary Type = "primary"
	// Member: a member has come, gone, died, come back, or begun or ceased to
	// vote; Member names it, Change says which.
	Member Type = "member"
	// Database: the cluster has a database more or less; Change says which.
	Database Type = "database"
	// Commit: readers here see a database's commits up to TXID; Commits says how
	// many more than at the Commit before, if this life of the node had one, and Tables
	// what they may have touched.
	Commit Type = "commit"
	// Fence: a database here was opened for writing or closed to it; Change says
	// which.
	Fence Type = "fence"
	// Guard: the guard has fenced in this node's place, has died, is back, or was late,
	// which mostly comes to light when the node starts anew: Time is when it was.
	Guard Type = "guard"
	// Archive: its state has changed, a snapshot was made, or a restore to try it out
	// went well or has found damage.
	Archive Type = "archive"
	// Quarantine: Commits that the cluster has not were put into quarantine.
	Quarantine Type = "quarantine"
	// Repair: a copy is repaired page by page, or is whole again, or was found
	// damaged.
	Repair Type = "repair"
	// Hook: a command that was configured has failed.
	Hook Type = "hook"
	// Token: the cluster's token is changed; Change and State say how far that is.
	Token Type = "token"
	// Timing: the cluster's timing level changed from Was to State. Change is the cause ("stall", "slow", "quiet" or
	// "setting"), and Reason explains it.
	Timing Type = "timing"
	// Gap: events before this one are lost to this reader. It has no ID.
	Gap Type = "gap"
)

// What has changed, for the types that say so.
const (
	ChangeJoined   = "joined"
	ChangeLeft     = "left"
	ChangeAlive    = "alive"
	ChangeDead     = "dead"
	ChangeVoter    = "voter"
	ChangeNonvoter = "nonvoter"
	ChangeAdded    = "added"
	ChangeRemoved  = "removed"
	ChangeOpened   = "opened" // for writing
	ChangeClosed   = "closed" // to writing
	ChangeFenced   = "fenced" // by the guard
	ChangeLate     = "late"   // the guard: others may have opened their copies before
	ChangeState    = "state"
	ChangeSnapshot = "snapshot"
	ChangeBegun    = "begun"
	ChangeDone     = "done"
	ChangeDamaged  = "damaged"
	ChangeFailed   = "failed"
	ChangeTested   = "tested" // the archive, by a restore into nothing
)

// Event is one thing that has happened, as it goes over the wire and to disk.
// Fields that mean nothing for its type are empty and left out. The names are a
// contract.
type Event struct {
	ID   uint64    `json:"id,omitempty"` // grows by at least one; zero of a Gap
	Time time.Time `json:"time"`         // by this node's clock
	Type Type      `json:"type"`
	Node string    `json:"node"` // name of the node that says so

	Change   string `json:"change,omitempty"`
	Database string `json:"database,omitempty"`
	Member   string `json:"member,omitempty"`  // name
	Primary  string `json:"primary,omitempty"` // name
	Role     string `json:"role,omitempty"`
	Was      string `json:"was,omitempty"` // the role, primary or state before
	State    string `json:"state,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
	TXID     string `json:"txid,omitempty"`     // 16 hex digits
	Bookmark string `json:"bookmark,omitempty"` // of that position
	Commits  uint64 `json:"commits,omitempty"`
	Tables   Tables `json:"tables,omitempty"` // that these commits may have touched
	Pages    int    `json:"pages,omitempty"`
	Reason   string `json:"reason,omitempty"` // for people
}

// maxEvent bounds the encoded form of an event that is read.
const maxEvent = 64 << 10

// encode returns the event as one line without its end.
func (e Event) encode() ([]byte, error) {
	b, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode event %d: %w", e.ID, err)
	}
	return b, nil
}

// Decode reads what a node has sent or kept as an event. Unknown types and fields
// of later versions are no error.
func Decode(b []byte) (Event, error) {
	var e Event
	if len(b) > maxEvent {
		return e, fmt.Errorf("decode event: %d bytes are more than %d", len(b), maxEvent)
	}
	if err := json.Unmarshal(b, &e); err != nil {
		return Event{}, fmt.Errorf("decode event: %w", err)
	}
	if e.Type == "" {
		return Event{}, fmt.Errorf("decode event %d: it has no type", e.ID)
	}
	return e, nil
}
