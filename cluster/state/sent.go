package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Limits on the number of stored sink cursors and on the length of each.
const (
	MaxSent      = 10_000
	MaxSentPlace = 1024
)

// ErrManySent means that there are more than MaxSent sink cursors.
var ErrManySent = errors.New("too many change sinks")

// Sent records how far the primary of Epoch has delivered row changes to sinks. Older binaries exit on
// reading this command, so it is proposed only if all members support it.
type Sent struct {
	Epoch uint64 `json:"epoch"`
	// Places maps each [SentKey] to its cursor: the ID of the last change that the sink accepted.
	Places map[string]string `json:"places"`
	// Receivers lists the names of all configured sinks. If there are more than MaxSent cursors, those of sinks
	// that are not listed are dropped.
	Receivers []string `json:"receivers"`
}

// SentKey returns the key of a sink's cursor for a database.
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

// recordSinks adds the given sink names to s.Sinks. If s.Sinks already has more than MaxSent entries, it
// discards those first.
func (s *State) recordSinks(names []string) {
	known := s.Sinks
	if len(known) > MaxSent {
		known = nil
	}
	all := slices.Concat(known, names)
	slices.Sort(all)
	s.Sinks = slices.Compact(all)
}

// IsNewSink reports whether the state proves that no primary has ever run the named sink, a consumer of row
// changes. It is always false in a cluster that was recreated from its archive, because the sink cursors were
// lost then. Such a cluster is recognized by its oldest retained term, whose epoch is at least epochStep; see
// [Beyond].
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

// Knows reports whether the state already contains all cursors in sent, ignoring unregistered databases.
func (s *State) Knows(sent Sent) bool {
	for key, cursor := range sent.Places {
		_, db, _ := strings.Cut(key, "/")
		if s.Sent[key] != cursor && slices.Contains(s.Databases, db) {
			return false
		}
	}
	return true
}

// deleteCursors removes all sink cursors for a database.
func (s *State) deleteCursors(db string) {
	s.Sent = maps.Clone(s.Sent)
	maps.DeleteFunc(s.Sent, func(key, _ string) bool { return strings.HasSuffix(key, "/"+db) })
}
