package consensus

import "time"

const (
	// pooledPerPeer is how many idle connections Raft's transport retains for each peer.
	pooledPerPeer = 3
	// staleWithin is how long retryStale keeps retrying. A request on a connection that the peer has closed is
	// expected to fail within this time.
	staleWithin = 500 * time.Millisecond
)

// retryStale repeats an idempotent request that fails quickly, once for each connection that may be pooled.
// Idle connections to a peer that has restarted fail on first use. Raft asks for each vote only once, so
// the election would otherwise wait for its timeout, which is seconds at the higher timing levels.
func retryStale(request func() error) error {
	began := time.Now()
	err := request()
	for left := pooledPerPeer + sparesPerPeer; err != nil && left > 0 && time.Since(began) < staleWithin; left-- {
		err = request()
	}
	return err
}
