package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Limits on cursors. A cursor records the last row change that a consumer has accepted from one database.
// MaxSent is the maximum number of cursors, and MaxSentPlace is the maximum length of a cursor in bytes.
const (
	MaxSent      = 10_000
	MaxSentPlace = 1024
)

// ErrManySent means that the state would hold more than MaxSent cursors. There is one cursor per database and
// sink (a consumer of row changes).
var ErrManySent = errors.New("too many change sinks")

// Sent records how far the primary of Epoch has delivered row changes to sinks. Older binaries exit on
// reading this command, so it is proposed only if all members support it.
type Sent struct {
	Epoch uint64 `json:"epoch"`
	// Places maps each [SentKey] to its cursor: the ID of the last change that the sink accepted.
	Places map[string]string `json:"places"`
	// Receivers lists the names of all configured consumers of row changes. When the cluster runs out of room
	// for delivery positions, it forgets the positions of consumers that are not in this list.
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
	for key, cursor := range c.Places {
		receiver, db, _ := strings.Cut(key, "/")
		if !namePattern.MatchString(receiver) || len(cursor) > MaxSentPlace {
			return fmt.Errorf("record cursor of sink %.64q: %w", key, ErrInvalid)
		}
		if slices.Contains(s.Databases, db) { // skip databases that were unregistered meanwhile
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

// recordSinks adds names to the list of known consumers of row changes. To keep the list from growing forever,
// it discards the old names once there are more than MaxSent.
func (s *State) recordSinks(names []string) {
	known := s.Sinks
	if len(known) > MaxSent {
		known = nil
	}
	all := slices.Concat(known, names)
	slices.Sort(all)
	s.Sinks = slices.Compact(all)
}

// IsNewSink reports whether the cluster has never seen the named consumer of row changes.
//
// A cluster that was recreated from its archive has forgotten its consumers, so it treats none as new. Such a
// cluster starts with a very high epoch. IsNewSink therefore returns false whenever the oldest epoch in the
// history is at least epochStep.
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

// Knows reports whether the state already records every delivery position in the given [Sent] command. It
// ignores the positions for databases that are not registered.
func (s *State) Knows(sent Sent) bool {
	for key, cursor := range sent.Places {
		_, db, _ := strings.Cut(key, "/")
		if s.Sent[key] != cursor && slices.Contains(s.Databases, db) {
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
