package events

import (
	"encoding/json"
	"fmt"
	"time"
)

// Type is the kind of an event. Its string values are a stable interface.
type Type string

// The types of events.
const (
	// Started means that the node has started. Stopped means that it is shutting down, on request or after an
	// error. A crash leaves no Stopped event.
	Started Type = "started"
	Stopped Type = "stopped"
	// Role means that this node's role changed from Was to Role. Reason explains why.
	Role Type = "role"
	// Primary means that the cluster has a new primary. Event.Primary names the new primary, and Event.Was
	// names the old one.
	Primary Type = "primary"
	// Member means that a node joined, left, died, came back, or gained or lost its vote. Event.Member names
	// the node, and Event.Change says what happened.
	Member Type = "member"
	// Database means that a database was added to or removed from the cluster, or that its state on this node
	// changed. Event.Change says which. For a state change, Event.Was holds the old state and Event.State the
	// new one.
	Database Type = "database"
	// Commit means that local readers now see a database's commits up to Event.TXID. Event.Commits counts the
	// commits since the database's previous Commit event, and is zero in the first one after the node starts.
	// Event.Tables lists the tables that those commits may have touched.
	Commit Type = "commit"
	// Fence means that a local database was fenced (made read-only) or unfenced. Change says which.
	Fence Type = "fence"
	// A Guard event concerns the guard, a process that fences the databases (makes them read-only) if the node
	// crashes or hangs. The event says that the guard fenced them, died or was restarted.
	//
	// The event can also report late fencing: another node may have become primary first. The node usually
	// emits such an event only after it restarts. Event.Time is nevertheless the time of the fencing.
	Guard Type = "guard"
	// Archive means that the archive's state changed, its history starts anew, a snapshot was written, or a
	// test restore succeeded or found damage.
	Archive Type = "archive"
	// Quarantine means that local commits which the rest of the cluster lacks were saved in the quarantine
	// directory. Event.Commits is their number, or an estimate if the exact number is unknown. A read replica
	// without room drops the commits instead, and Event.Change is then ChangeFailed.
	Quarantine Type = "quarantine"
	// Repair means that a local database was found damaged, or that a page-by-page repair started, finished or
	// failed. Change says which.
	Repair Type = "repair"
	// Hook means that a configured hook command failed.
	Hook Type = "hook"
	// Token reports the progress of a cluster token rotation, in the event's Change and State fields.
	Token Type = "token"
	// Timing means that the cluster changed its timing level, which sets the lease and election timeouts.
	// Event.Was and Event.State name the old and new levels. Event.Change gives the cause:
	//   - "stall": a delay cost a running primary its role
	//   - "slow": lease renewals were repeatedly slow
	//   - "quiet": no lease renewal was slow for a long time
	//   - "setting": a --timing flag changed
	Timing Type = "timing"
	// Deploy means that "lsnode restart-app" has begun, finished or failed on this node. Change says which.
	Deploy Type = "deploy"
	// Gap means that the reader has missed events that are no longer retained. A Gap event has no ID.
	Gap Type = "gap"
)

// Values of Event.Change.
const (
	ChangeJoined   = "joined"
	ChangeLeft     = "left"
	ChangeAlive    = "alive"
	ChangeDead     = "dead"
	ChangeVoter    = "voter"
	ChangeNonvoter = "nonvoter"
	ChangeAdded    = "added"
	ChangeRemoved  = "removed"
	ChangeOpened   = "opened" // a database was unfenced (made writable)
	ChangeClosed   = "closed" // a database was fenced (made read-only)
	ChangeFenced   = "fenced" // the guard (the node's watchdog process) made the databases read-only
	// ChangeLate means that the guard (the node's watchdog process) made the databases read-only too late.
	// Another node may already have been accepting writes.
	ChangeLate     = "late"
	ChangeState    = "state"
	ChangeSnapshot = "snapshot"
	ChangeBegun    = "begun"
	ChangeDone     = "done"
	ChangeDamaged  = "damaged"
	ChangeFailed   = "failed"
	ChangeTested   = "tested" // a test restore of the archive succeeded
)

// Event is one event, in the form in which it is sent and stored. Fields that do not apply to its type are
// empty and omitted. The JSON field names are a stable interface.
type Event struct {
	ID   uint64    `json:"id,omitempty"` // strictly increasing; zero for a Gap
	Time time.Time `json:"time"`         // by this node's clock
	Type Type      `json:"type"`
	Node string    `json:"node"` // name of the node that recorded the event

	Change   string `json:"change,omitempty"`
	Database string `json:"database,omitempty"`
	Member   string `json:"member,omitempty"`  // name of the member that the event is about
	Primary  string `json:"primary,omitempty"` // name of the primary
	Role     string `json:"role,omitempty"`
	Was      string `json:"was,omitempty"` // the previous role, primary, state, timing level or token rotation phase
	State    string `json:"state,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
	TXID     string `json:"txid,omitempty"` // transaction ID, 16 hex digits
	// Bookmark identifies this event's commit, in the form that "lsnode wait" accepts.
	Bookmark string `json:"bookmark,omitempty"`
	Commits  uint64 `json:"commits,omitempty"`
	Tables   Tables `json:"tables,omitempty"` // tables that the commits may have touched
	Pages    int    `json:"pages,omitempty"`
	Reason   string `json:"reason,omitempty"` // human-readable explanation
}

// maxEvent is the size limit for an encoded event that is being read.
const maxEvent = 64 << 10

// encode returns the event as one line of JSON, without a newline.
func (e Event) encode() ([]byte, error) {
	b, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode event %d: %w", e.ID, err)
	}
	return b, nil
}

// Decode parses an event that a node has sent or stored. It accepts unknown types and fields, which newer
// versions may add.
func Decode(b []byte) (Event, error) {
	var e Event
	if len(b) > maxEvent {
		return e, fmt.Errorf("decode event: %d bytes exceed the limit of %d", len(b), maxEvent)
	}
	if err := json.Unmarshal(b, &e); err != nil {
		return Event{}, fmt.Errorf("decode event: %w", err)
	}
	if e.Type == "" {
		return Event{}, fmt.Errorf("decode event %d: the type is missing", e.ID)
	}
	return e, nil
}
