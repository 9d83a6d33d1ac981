package sink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
)

// message is one event on its way.
type message struct {
	database string
	key      string          // by which it is known when it comes again, also among those of other databases
	ID       string          `json:"id"` // its place in the list
	Event    string          `json:"event"`
	Data     json.RawMessage `json:"data"`
}

// carrier takes messages to one receiver. Deliveries of several databases use it at once.
type carrier interface {
	// carry returns nil once the receiver has taken all messages, which are of one database. After an error it may have
	// some.
	carry(ctx context.Context, messages []message) error
}

// errGone says that a receiver wants nothing any more.
var errGone = errors.New("it answered 410 Gone, and is sent nothing any more: take it out of --changes-to, or reload lsnode on the primary to ask it again")

// laterError says when a receiver wants to be asked again.
type laterError struct {
	error
	after time.Duration
}

// namer gives messages their keys.
type namer struct {
	database string
	begins   int    // how often the receiver was told to begin: what comes then is new to it, whatever it had before
	last     string // ID of the event before
	repeated int    // rows that have had it since: those of tables without rowids share one
}

// name returns the key of an event. A full stop has a meaning in what webhooks sign.
func (n *namer) name(e changelog.Event) string {
	if e.ID != n.last {
		n.last, n.repeated = e.ID, 0
	} else if e.Type == changelog.Change {
		n.repeated++
	}
	if e.Type == changelog.Begin {
		n.begins++
	}
	key := n.database + "/" + e.ID
	if n.begins > 0 {
		key = fmt.Sprintf("%s+%d/%s", n.database, n.begins, e.ID)
	}
	if e.Type != changelog.Change {
		key += "/" + e.Type
	} else if n.repeated > 0 {
		key += "/" + strconv.Itoa(n.repeated)
	}
	return strings.ReplaceAll(key, ".", "~")
}

// about is what the data of events say in common.
type about struct {
	Time   int64 `json:"ts_ms"` // of a transaction
	Source struct {
		Table *string `json:"table"`
		Time  int64   `json:"ts_ms"`
	} `json:"source"`
}

func (m *message) about() (a about) {
	_ = json.Unmarshal(m.Data, &a) // what is missing stays zero
	return a
}

// fit leaves the longest values out of a row that is too large for a receiver, as the list does with the longest of
// all.
func (m *message) fit(most int) error {
	if len(m.Data) > most {
		m.Data = debezium.Shorten(m.Data, most)
	}
	if len(m.Data) > most {
		return fmt.Errorf("a change has %d bytes without its long values, and %d are possible: leave its table out, by naming the others with table=NAME behind the URL",
			len(m.Data), most)
	}
	return nil
}
