package quorum

import (
	"maps"

	"github.com/lsnode/lsnode/walstream"
)

// Changes returns the entries of now that are missing from before or differ there. It also reports whether they
// describe the whole difference, which is so unless a database was removed.
func Changes(before, now map[string]walstream.Position) (changed map[string]walstream.Position, complete bool) {
	kept := 0
	for name, pos := range now {
		old, ok := before[name]
		if ok {
			kept++
		}
		if !ok || old != pos {
			if changed == nil {
				changed = map[string]walstream.Position{}
			}
			changed[name] = pos
		}
	}
	return changed, kept == len(before)
}

// WithChanges is the inverse of [Changes]. It modifies neither argument, but may return the first.
func WithChanges(before, changed map[string]walstream.Position) map[string]walstream.Position {
	if len(changed) == 0 {
		return before
	}
	now := make(map[string]walstream.Position, len(before))
	maps.Copy(now, before)
	maps.Copy(now, changed)
	return now
}

// Describes reports whether the given positions are exactly the primary's.
func (h *Heartbeat) Describes(positions map[string]walstream.Position) bool {
	return digest(positions) == h.Digest
}
