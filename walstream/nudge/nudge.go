// Package nudge signals a goroutine that there is work to do, without blocking the sender.
package nudge

// Send puts a token in c, a channel with capacity 1, unless one is already pending. Signals are coalesced,
// so the receiver must handle all outstanding work after each token.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
