package mirror_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// consumer rebuilds the rows of one database from change events alone. It is safe for concurrent use.
type consumer struct {
	name     string
	database string
	filter   []string // tables to subscribe to; nil selects all

	mu     sync.Mutex
	tables tables
	lastID string
	counts map[string]int // number of events by type, or by operation for row changes
	leaked bool           // an event contained secretValue
	// lastRow is the table and key of the previous event if it was a row change, and otherwise empty. Events
	// that carry only an ID, such as heartbeats, do not count.
	lastRow string
	// lastEvent is when the previous event arrived. Events that carry only an ID, such as heartbeats, do not
	// count.
	lastEvent time.Time
	// recent describes the latest events, for failure messages. It omits row changes, transaction ends and
	// events that carry only an ID.
	recent    []string
	violation error // error for the first invalid event
	lost      error // why the last connection ended
}

func newConsumer(name, database string, filter []string) *consumer {
	return &consumer{name: name, database: database, filter: filter, tables: tables{}, counts: map[string]int{}}
}

// apply applies an event to the consumer's copy of the rows and returns the event's decoded data. It records
// the first invalid event in c.violation.
func (c *consumer) apply(change api.Change) (e event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	previousID, previousRow := c.lastID, c.lastRow
	if c.lastID = cmp.Or(change.ID, c.lastID); change.Type == "" {
		return e
	}
	err := decodeJSON(change.Data, &e)
	if err == nil {
		err = c.tables.apply(change.Type, e)
	}
	c.counts[cmp.Or(e.Op, change.Type)]++
	c.leaked = c.leaked || bytes.Contains(change.Data, []byte(secretValue))
	c.lastEvent, c.lastRow = time.Now(), ""
	if change.Type == "change" {
		c.lastRow = e.Source.Table + " " + e.Key.String()
		if change.ID == previousID && previousRow != "" && previousRow != c.lastRow {
			err = fmt.Errorf("the rows %s and %s share an event ID", previousRow, c.lastRow)
		}
	} else if change.Type != "transaction" {
		text := fmt.Sprintf("%s %s %.80s", change.ID, change.Type, change.Data)
		for _, t := range e.TableChanges {
			text = fmt.Sprintf("%s %s %s %s", change.ID, t.Type, t.From.ID, t.ID)
		}
		c.recent = append(c.recent[max(0, len(c.recent)-7):], text)
	}
	if err != nil && c.violation == nil {
		c.violation = fmt.Errorf("event %s: %w", change.ID, err)
	}
	return e
}

// quietLimit is how long to wait for another event when a consumer has received the last commit but its rows
// still differ from the database. A snapshot of existing rows may still be in progress then.
const quietLimit = 15 * time.Second

// compare returns an error if the consumer's rows differ from the wanted rows, or if it has received an invalid
// event.
//
// The boolean result tells the caller to stop waiting for more events. It is true in three cases:
//
//   - The rows match.
//   - An event was invalid.
//   - The consumer has the last commit, and its stream has been idle for quietLimit.
func (c *consumer) compare(want tables) (final bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.violation != nil {
		return true, fmt.Errorf("%s of %s: %w", c.name, c.database, c.violation)
	}
	diff := c.tables.diff(want, c.filter)
	if diff == "" {
		return true, nil
	}
	current := tables{markerTable: c.tables[markerTable]}.diff(want, []string{markerTable}) == ""
	return current && time.Since(c.lastEvent) > quietLimit,
		fmt.Errorf("%s of %s: %s\n\tat %s, has the last commit: %t, last connection: %v\n\t%s",
			c.name, c.database, diff, c.lastID, current, c.lost, strings.Join(c.recent, "\n\t"))
}

// errEnough is returned by an event callback to close the connection on purpose.
var errEnough = errors.New("disconnected on purpose")

// read connects to a node and applies its events. It returns errEnough when the callback returns true for
// an event, or else the error that ended the connection.
func (c *consumer) read(ctx context.Context, node *api.Client, enough func(kind string, e event) bool) error {
	c.mu.Lock()
	since := cmp.Or(c.lastID, "start")
	c.mu.Unlock()
	err := node.Changes(ctx, c.database, since, c.filter, func(change api.Change) error {
		if enough(change.Type, c.apply(change)) {
			return errEnough
		}
		return nil
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = err
	return err
}

// follow reads the stream until ctx is done. After a random number of events it reconnects to a random
// node.
func (c *consumer) follow(ctx context.Context, nodes []*api.Client, rng *rand.Rand) {
	for ctx.Err() == nil {
		left := 2 + rng.IntN(400)
		err := c.read(ctx, nodes[rng.IntN(len(nodes))], func(string, event) bool { left--; return left == 0 })
		if !errors.Is(err, errEnough) {
			time.Sleep(20 * time.Millisecond) // the node may be down, or may not have the database yet
		}
	}
}

// sink describes one webhook receiver of changes, configured with the changes-to setting.
type sink struct {
	name      string
	filter    []string
	fromStart bool
	options   string        // further options, each preceded by "&"
	delay     time.Duration // Delay before each response, so that new commits arrive while a snapshot is being sent.
}

// service is the HTTP server that receives the webhooks of all sinks. It drops duplicates by message ID. All
// sinks share one set of IDs, as they would if they published to one NATS JetStream stream.
type service struct {
	url    string
	config string // path of the nodes' configuration file

	mu        sync.Mutex
	sinks     []sink
	down      bool
	seen      map[string]bool
	consumers map[[2]string]*consumer // by sink and database
	stalled   chan struct{}           // closed when responses resume; nil if they are not stalled
	allowance int                     // number of responses still to be sent before the stall takes effect
}

// stall makes the service withhold its responses after the given number of further requests, until resume
// is called. The service still applies the events. This simulates events that were delivered although the
// sending node never got the acknowledgment.
func (s *service) stall(requests int) (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalled, s.allowance = make(chan struct{}), requests
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.stalled)
		s.stalled = nil
	}
}

// delay blocks for the sink's configured delay, and then for as long as responses are stalled.
func (s *service) delay(k sink) {
	time.Sleep(k.delay)
	s.mu.Lock()
	s.allowance--
	stalled, allowed := s.stalled, s.allowance >= 0
	s.mu.Unlock()
	if stalled != nil && !allowed {
		<-stalled
	}
}

// configure replaces the sinks, and writes them to the nodes' configuration file.
func (s *service) configure(sinks []sink) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sinks = sinks
	specs := []string{}
	for _, k := range sinks {
		spec := fmt.Sprintf("%s=%s/%[1]s#secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw%[3]s", k.name, s.url, k.options)
		for _, table := range k.filter {
			spec += "&table=" + table
		}
		if k.fromStart {
			spec += "&from=start"
		}
		specs = append(specs, strconv.Quote(spec))
	}
	return os.WriteFile(s.config, []byte("changes-to: ["+strings.Join(specs, ", ")+"]\n"), 0o644)
}

// ServeHTTP receives a webhook of the sink that the path names.
func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	sinks, down := s.sinks, s.down
	s.mu.Unlock()
	i := slices.IndexFunc(sinks, func(k sink) bool { return "/"+k.name == r.URL.Path })
	if i < 0 || down {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	s.handler(sinks[i])(w, r)
}

// setDown sets whether the service rejects all requests.
func (s *service) setDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

// consumer returns the consumer that receives a database's events from sink k, creating it if necessary.
func (s *service) consumer(k sink, database string) *consumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := [2]string{k.name, database}
	if s.consumers[key] == nil {
		s.consumers[key] = newConsumer("sink "+k.name, database, k.filter)
	}
	return s.consumers[key]
}

// handler returns the HTTP handler that receives the webhooks of sink k.
func (s *service) handler(k sink) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Data struct {
				Database string
				Events   []struct {
					ID, Event string
					Data      json.RawMessage
				}
			}
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest) // the sending node was probably killed during the request
			return
		}
		defer s.delay(k)
		c, id := s.consumer(k, body.Data.Database), r.Header.Get("webhook-id")
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.seen[id] {
			return
		}
		s.seen[id] = true
		for _, e := range body.Data.Events {
			c.apply(api.Change{ID: e.ID, Type: e.Event, Data: e.Data})
		}
	}
}
