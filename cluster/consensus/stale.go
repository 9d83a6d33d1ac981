package consensus

import "time"

const (
	// pooledPerPeer is how many idle connections Raft's transport retains for each peer.
	pooledPerPeer = 3
	// staleWithin is how long retryStale keeps retrying. A request on a connection that the peer has closed is
	// expected to fail within this time.
	staleWithin = 500 * time.Millisecond
)

// retryStale sends an idempotent request and retries it as long as it fails quickly, at most once for each
// connection that may be pooled. The reason is that pooled connections to a restarted peer fail on first use.
// Raft requests each vote only once per election, so such a failure could cost an election timeout, which can
// be seconds.
func retryStale(request func() error) error {
	began := time.Now()
	err := request()
	for left := pooledPerPeer + sparesPerPeer; err != nil && left > 0 && time.Since(began) < staleWithin; left-- {
		err = request()
	}
	return err
}
