package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A sink is a consumer of row changes. The cluster stores a cursor for each sink and database, to remember how
// far delivery has progressed. MaxSent limits the number of cursors, and MaxSentPlace limits the length of each
// in bytes.
const (
	MaxSent      = 10_000
	MaxSentPlace = 1024
)

// ErrManySent means that the cluster would have to track too many streams of row changes. Each pair of a
// database and a consumer counts as one stream, and the limit is MaxSent.
var ErrManySent = errors.New("too many change sinks")

// The Sent type is the Raft command that saves the progress of change data capture.
type Sent struct {
	Epoch uint64 `json:"epoch"`
	// Cursors maps each [SentKey] to its cursor: the ID of the last change that the sink accepted.
	Cursors map[string]string `json:"places"`
	// Receivers lists the names of all configured consumers of row changes. If State.Sent would exceed
	// [MaxSent] cursors, the cursors of consumers missing from this list are deleted.
	Receivers []string `json:"receivers"`
}

// SentKey returns the key under which [State.Sent] records how far a sink (a consumer of row changes) has
// received a database's changes.
func SentKey(receiver, database string) string { return receiver + "/" + database }

func (s *State) recordSent(c Sent) error {
	if c.Epoch != s.Primary.Epoch {
		return fmt.Errorf("record sink cursors in epoch %d: %w: the current epoch is %d", c.Epoch, ErrStaleEpoch, s.Primary.Epoch)
	}
	next := maps.Clone(s.Sent)
	if next == nil {
		next = map[string]string{}
	}
	for key, cursor := range c.Cursors {
		receiver, db, _ := strings.Cut(key, "/")
		if !namePattern.MatchString(receiver) || len(cursor) > MaxSentPlace {
			return fmt.Errorf("record cursor of sink %.64q: %w", key, ErrInvalid)
		}
		if s.IsRegistered(db) { // skip databases that were unregistered meanwhile
			next[key] = cursor
		}
	}
	if len(next) > MaxSent {
		maps.DeleteFunc(next, func(key, _ string) bool {
			receiver, _, _ := strings.Cut(key, "/")
			return !slices.Contains(c.Receivers, receiver)
		})
	}
	if len(next) > MaxSent {
		return fmt.Errorf("record sink cursors: %w: %d (counted once per database), but the limit is %d; "+
			"send changes from fewer databases",
			ErrManySent, len(next), MaxSent)
	}
	s.Sent = next
	s.recordSinks(c.Receivers)
	return nil
}

// recordSinks adds the given names to s.Sinks, the list of known consumers of row changes. If s.Sinks already
// has more than MaxSent entries, recordSinks clears it first. The caller passes all configured consumers, so
// only former consumers are forgotten.
func (s *State) recordSinks(names []string) {
	known := s.Sinks
	if len(known) > MaxSent {
		known = nil
	}
	all := slices.Concat(known, names)
	slices.Sort(all)
	s.Sinks = slices.Compact(all)
}

// IsNewSink reports whether the named sink, a consumer of row changes, is new. A sink is new if s.Sinks does
// not list it and s.Sent records no progress for it.
//
// A cluster restored from the archive cannot know its earlier sinks, so it treats none as new. IsNewSink
// assumes such a restore if [State.Began] is at least epochStep.
func (s *State) IsNewSink(name string) bool {
	if s.Began() >= epochStep || slices.Contains(s.Sinks, name) {
		return false
	}
	for key := range s.Sent {
		if strings.HasPrefix(key, name+"/") {
			return false
		}
	}
	return true
}

// deleteCursors forgets how far a database's row changes have been delivered to each sink.
func (s *State) deleteCursors(db string) {
	s.Sent = maps.Clone(s.Sent)
	maps.DeleteFunc(s.Sent, func(key, _ string) bool { return strings.HasSuffix(key, "/"+db) })
}
