package consensus

import "time"

const (
	// pooledPerPeer is how many idle connections Raft's transport retains for each peer.
	pooledPerPeer = 3
	// staleWithin limits how long a failed request is retried on other pooled connections. Stale connections
	// fail quickly, so a slower failure has another cause.
	staleWithin = 500 * time.Millisecond
)

// retryStale sends an idempotent request and retries it if it fails quickly. After a peer restarts, each pooled
// connection to it fails on first use, so retryStale allows enough retries to use up the pool.
//
// This matters for vote requests. Raft sends each only once per election, so one failure could cost a whole
// election timeout.
func retryStale(request func() error) error {
	began := time.Now()
	err := request()
	for left := pooledPerPeer + sparesPerPeer; err != nil && left > 0 && time.Since(began) < staleWithin; left-- {
		err = request()
	}
	return err
}
