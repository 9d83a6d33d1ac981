package stream

import (
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// A stream's configuration is requested again after configRefresh, and no longer trusted after configLifetime.
	configRefresh  = 2 * time.Second
	configLifetime = 5 * time.Second
	// maxConfigBackoff limits the delay after unanswered requests. The usual cause is a missing permission, and the
	// server logs each denial.
	maxConfigBackoff = 10 * time.Minute
	// maxSubjects limits the number of subjects whose streams are remembered.
	maxSubjects = 1 << 16
)

// An ordering is a way to make a stream reject every message that follows a missing one.
type ordering int

const (
	// oneAtATime means that the stream offers no such way, or that its configuration is unknown.
	oneAtATime ordering = iota
	// chained messages name their predecessor in the header Nats-Expected-Last-Msg-Id. Another publisher's message
	// breaks the chain, so that the rest must be sent again.
	chained
	// batched messages are numbered in their reply subjects, as a fast-ingest batch that ends at the first gap.
	batched
)

// orderingOf returns the ordering that is safe for a stream.
//
// Both orderings require the stream's allow_batched setting, although the server checks a chain without it. A chain's
// header makes other streams lose messages, and the configuration does not reveal such streams, so the stream's owner
// must opt in. Examples are a stream on a leaf node that stores the same subject, and a mirror on an older server.
//
// Chains are unsafe in a NATS cluster, where any stream can gain replicas at any time. Each replica checks the header
// by itself, after the leader has recorded the message's ID. A rejected message then blocks its own retry for the whole
// duplicate window, and a replica that has just caught up rejects messages that the others store. The header also stays
// in the message, so that it is checked again by a stream that captures republished messages.
//
// Batches are unsafe with a single replica, because there a batch continues after a message that passed the server's
// checks but could not be stored.
//
// Expected sequence numbers are never safe: another publisher's message can take the number of a rejected one.
func orderingOf(info *jetstream.StreamInfo) ordering {
	standalone := info.Cluster == nil || info.Cluster.Name == ""
	switch {
	case !info.Config.AllowBatchPublish:
	case info.Config.Replicas > 1:
		return batched
	case info.Config.Replicas == 1 && standalone && info.Config.RePublish == nil:
		return chained
	}
	return oneAtATime
}

// streamName identifies a stream among those that one connection reaches.
type streamName struct{ domain, name string }

// infoSubject returns the subject on which the stream's configuration is requested.
func (n streamName) infoSubject() string {
	if n.domain != "" {
		return "$JS." + n.domain + ".API.STREAM.INFO." + n.name
	}
	return "$JS.API.STREAM.INFO." + n.name
}

// knownStream is a stream that has acknowledged a message. Its fields are guarded by [streamDirectory.mu].
type knownStream struct {
	name       streamName
	ordering   ordering
	expires    time.Time // when ordering is no longer trusted
	nextLookup time.Time
	unanswered int // number of lookups since the last response
	window     int // number of messages to send at once
}

// streamDirectory records which stream stores each subject, and how many messages that stream can take at once. It
// learns subjects from acknowledgments, and configurations in the background, so that no message waits for it. It
// describes one connection, and is safe for concurrent use.
type streamDirectory struct {
	router *replyRouter
	// anyOrdered is set once a stream has been found to take several messages at once.
	anyOrdered atomic.Bool

	mu       sync.Mutex
	streams  map[streamName]*knownStream // guarded by mu
	subjects map[string]*knownStream     // guarded by mu
}

func newStreamDirectory(router *replyRouter) *streamDirectory {
	return &streamDirectory{router: router, streams: map[streamName]*knownStream{}, subjects: map[string]*knownStream{}}
}

// learn records the acknowledgment of a message that was sent alone.
func (d *streamDirectory) learn(subject string, ack *jetstream.PubAck) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := streamName{ack.Domain, ack.Stream}
	if d.streams[name] == nil {
		d.streams[name] = &knownStream{name: name}
	}
	if len(d.subjects) >= maxSubjects {
		clear(d.subjects)
	}
	s := d.streams[name]
	d.subjects[subject], s.window = s, max(s.window, 2)
}

// plan returns how many of the first messages can be in flight together, and how to keep them in order. They all go to
// the returned stream, and none is longer than most. The count is zero if the first message must be sent alone.
func (d *streamDirectory) plan(messages []KeptMessage, most int) (s *knownStream, by ordering, count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s = d.subjects[messages[0].Subject]; s == nil {
		return nil, oneAtATime, 0
	}
	now := time.Now()
	if now.After(s.nextLookup) {
		s.nextLookup = now.Add(backoff.Delay(configRefresh, maxConfigBackoff, s.unanswered))
		s.unanswered++
		go d.lookUp(s, now) // ends after configLifetime at the latest
	}
	if s.ordering == oneAtATime || now.After(s.expires) {
		return s, oneAtATime, 0
	}
	for _, m := range messages[:min(len(messages), s.window)] {
		if d.subjects[m.Subject] != s || len(m.Data) > most {
			break
		}
		count++
	}
	return s, s.ordering, count
}

// lookUp requests a stream's configuration. The response also proves that the router's subscription is permitted.
func (d *streamDirectory) lookUp(s *knownStream, began time.Time) {
	in := d.router.open(1)
	defer in.close()
	if d.router.conn.PublishRequest(s.name.infoSubject(), in.subject, nil) != nil {
		return
	}
	var info jetstream.StreamInfo
	select {
	case reply := <-in.replies:
		if json.Unmarshal(reply.Data, &info) != nil || info.Config.Name != s.name.name {
			return
		}
	case <-time.After(configLifetime):
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s.ordering, s.expires = orderingOf(&info), began.Add(configLifetime)
	s.nextLookup, s.unanswered = began.Add(configRefresh), 0
	if s.ordering != oneAtATime {
		d.anyOrdered.Store(true)
	}
}

// record adapts a stream's window to the outcome of sending some messages together. The window doubles while the stream
// stores everything, and otherwise shrinks to what it stored. Few messages are therefore sent in vain, however often
// another publisher breaks a chain.
func (d *streamDirectory) record(s *knownStream, sent, stored int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case stored < sent:
		s.window = stored
	case sent >= s.window:
		s.window = min(2*s.window, MaxWindow)
	}
}

// forget makes the next message on a subject travel alone, because the subject may have moved to another stream.
func (d *streamDirectory) forget(subject string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.subjects, subject)
}
