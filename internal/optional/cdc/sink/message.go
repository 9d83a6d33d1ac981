package sink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/walstream"
)

// message is an event from the change log, prepared for delivery to a webhook or to NATS.
type message struct {
	database string
	key      string    // ID by which the receiver detects duplicates; see keyGenerator.next
	read     time.Time // when the event was read from the change log
	// resume, if set, is the delivery's offset once the receiver has acknowledged this message.
	resume *offset
	ID     string          `json:"id"` // event ID in the change log
	Event  string          `json:"event"`
	Data   json.RawMessage `json:"data"`
}

// publisher sends messages to one receiver. It must be safe for concurrent use, because each database's changes
// are sent from a separate goroutine.
type publisher interface {
	// publish returns nil once the receiver has acknowledged all messages, which belong to one database. After
	// an error the receiver may have some of them. If the receiver acknowledges them in parts, publish calls
	// acknowledged with the length of each part.
	publish(ctx context.Context, messages []message, acknowledged func(count int)) error
	// maxBatch returns the largest number of messages for the next call of publish.
	maxBatch() int
}

// errGone means that a webhook responded 410 Gone and wants no more requests.
var errGone = errors.New("the sink responded with 410 Gone, so delivery has stopped; remove it from --changes-to, " +
	"or reload lsnode on the primary to retry")

// retryAfterError is a failure with a retry delay requested by the receiver.
type retryAfterError struct {
	error
	after time.Duration
}

// keyGenerator assigns deduplication keys to events.
type keyGenerator struct {
	receiver, database string

	last string // ID of the previous event
	// Consecutive row events can share an ID. The repeated field counts the repeats, and restarts at 0 with
	// each new ID. [keyGenerator.next] appends the count to an event's deduplication key, so that a receiver
	// does not drop those rows as duplicates.
	repeated int
}

// next returns the key by which a receiver recognizes e as a duplicate if it arrives twice. If a table is
// deliberately copied to the receiver again, its rows get new keys.
//
// The key contains no dots, because webhook signatures use dots as separators.
func (n *keyGenerator) next(e changelog.Event, at offset) string {
	if e.ID != n.last {
		n.last, n.repeated = e.ID, 0
	} else if e.Type == changelog.Change {
		n.repeated++
	}
	key := n.database
	if at.tag != "" && (at.tagEpoch == 0 || uint64(Position(e.ID).Epoch) >= at.tagEpoch) {
		key = n.receiver + ":" + at.tag + "/" + key
	}
	if at.begins > 0 {
		key += "+" + strconv.Itoa(at.begins)
	}
	key += "/" + e.ID
	if e.Type != changelog.Change {
		key += "/" + e.Type
	} else if n.repeated > 0 {
		key += "/" + strconv.Itoa(n.repeated)
	}
	return strings.ReplaceAll(key, ".", "~")
}

// Position returns the position of the transaction that an event ID belongs to, or zero if id has none.
func Position(id string) walstream.Position {
	parts := strings.SplitN(id, "-", 3)
	at, err := walstream.ParseBookmark(strings.Join(parts[:min(2, len(parts))], "-"))
	if err != nil {
		return walstream.Position{}
	}
	return at
}

// eventMeta holds the fields of an event's data that publishers need.
type eventMeta struct {
	table *string // nil if the event has no table
	// time is the commit time in Unix milliseconds. It is zero for the event types "begin" and "complete".
	time int64
}

func (m *message) meta() (a eventMeta) {
	_ = jsonwalk.Walk(m.Data, a.read) // missing fields stay zero
	return a
}

// read reads an event or its source, both of which may have a time.
func (a *eventMeta) read(r *jsonwalk.Reader) {
	for name := range r.Object() {
		switch string(name) {
		case "source":
			a.read(r)
		case "table":
			a.table = new(string(r.Text()))
		case "ts_ms":
			a.time = max(a.time, r.Int())
		}
	}
}

// The fit method shrinks an oversized row event to the given number of bytes by replacing long column values
// with a placeholder. It returns an error if that is not enough.
func (m *message) fit(limit int) error {
	if len(m.Data) > limit {
		m.Data = debezium.Shorten(m.Data, limit)
	}
	if len(m.Data) > limit {
		return fmt.Errorf("a change has %d bytes without its long values, but the limit is %d; "+
			"add exclude-table=NAME to the sink's options",
			len(m.Data), limit)
	}
	return nil
}
