// Package nudge tells a goroutine that there is something to do, without waiting for it.
package nudge

// Send leaves a token in a channel that has room for one, unless one is there: who takes it sees all that
// has happened before.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
