// This file signals a goroutine that there is work to do, without blocking the sender.

package notify

// Signal sends a signal on c, a channel with capacity 1, unless a signal is already pending. Signals are thus
// coalesced, so the receiver must handle all outstanding work after each one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
