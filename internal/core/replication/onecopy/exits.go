package onecopy

import (
	"sync"
	"time"
)

// Exits remembers when each voter last announced its exit to this primary. The zero value is ready to use. It is safe for
// concurrent use.
type Exits struct{ at sync.Map }

// Note records that a voter is about to exit.
func (e *Exits) Note(node string) { e.at.Store(node, time.Now()) }

// within reports whether a voter has announced its exit within the given time.
func (e *Exits) within(node string, d time.Duration) bool {
	at, ok := e.at.Load(node)
	return ok && time.Since(at.(time.Time)) < d
}
