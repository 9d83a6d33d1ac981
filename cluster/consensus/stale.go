package consensus

import "time"

const (
	// pooledPerPeer is how many idle connections Raft's transport retains for each peer.
	pooledPerPeer = 3
	// staleWithin is how long retryStale keeps retrying. A request on a connection that the peer has closed is
	// expected to fail within this time.
	staleWithin = 500 * time.Millisecond
)

// retryStale calls an idempotent request and retries it if it fails quickly, once for each connection that
// may be pooled. Pooled connections to a peer that has restarted fail on first use. Raft asks for each vote
// only once, so such a failure would delay the election by its timeout, which can be seconds.
func retryStale(request func() error) error {
	began := time.Now()
	err := request()
	for left := pooledPerPeer + sparesPerPeer; err != nil && left > 0 && time.Since(began) < staleWithin; left-- {
		err = request()
	}
	return err
}
