package consensus

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// writeRetryDelay is how long retryingStableStore waits before it retries a write.
const writeRetryDelay = 500 * time.Millisecond

// retryingStableStore retries failed writes of the term and vote until they succeed. Raft panics if it cannot
// write the term, so a full disk would otherwise crash the process repeatedly, even on the primary. During the
// retries the node takes no part in elections, but the rest of the process keeps running.
//
// If [Consensus.Close] interrupts the retries, the write of a vote returns its error. The write of a term
// returns nil although it failed, because Raft would panic on an error. Losing that term is safe, because this
// node has not voted in it.
type retryingStableStore struct {
	raft.StableStore
	logger *slog.Logger
	closed <-chan struct{}
}

var _ raft.StableStore = (*retryingStableStore)(nil)

// Set implements [raft.StableStore].
func (s *retryingStableStore) Set(key, value []byte) error {
	return s.retry(key, func() error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements [raft.StableStore].
func (s *retryingStableStore) SetUint64(key []byte, value uint64) error {
	return s.retry(key, func() error { return s.StableStore.SetUint64(key, value) })
}

func (s *retryingStableStore) retry(key []byte, write func() error) error {
	for attempt := 0; ; attempt++ {
		err := write()
		if err == nil {
			return nil
		}
		if attempt%20 == 0 { // Log the first failure, and then one every ten seconds.
			s.logger.Error("cannot write the Raft term and vote; this node does not participate in elections until the write "+
				"succeeds", "error", err)
		}
		select {
		case <-time.After(writeRetryDelay):
		case <-s.closed:
			if string(key) == keyTerm {
				return nil
			}
			return err
		}
	}
}
