package certs

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// retryFile, in the data directory, is an empty file that asks the node to end the backoff. Setup creates it instead of
// restarting the node, because a deploy script may pass an unchanged --https every time.
const retryFile = "https-retry"

// Retry describes how to repeat a failed order early.
type Retry struct {
	Path     string    // of the file to create; empty if the wait cannot be shortened
	Earliest time.Time // the authority permits no order before this time
}

// PendingRetry reports whether the cluster's last order has failed, as far as the node in a data directory knows, and how to
// repeat it.
func PendingRetry(dataDir string) (r Retry, failed bool) {
	c, err := readCopy(dataDir)
	h := c.Record
	hasCause := h.Orders.Error != "" || len(h.Rejected) > 0
	if err != nil || len(h.Names) == 0 || !hasCause || h.Orders.Next.IsZero() {
		return r, false
	}
	if !canShortenWait(h) {
		return Retry{Earliest: h.Orders.Next}, true
	}
	return Retry{Path: filepath.Join(dataDir, retryFile), Earliest: h.Orders.Earliest}, true
}

// serveRetries ends the backoff whenever the retryFile appears. It polls only during a backoff, and returns when ctx is done.
func (s *Site) serveRetries(ctx context.Context) {
	path := filepath.Join(s.cfg.DataDir, retryFile)
	for ctx.Err() == nil {
		changed := s.Changed()
		// The file goes first, because a file that cannot be removed would end every wait.
		if _, err := os.Lstat(path); err == nil && s.cfg.CaughtUp() && durable.Remove(path) == nil {
			s.record(ctx, func(h state.HTTPS) (state.HTTPS, bool) { return withoutBackoff(h), canShortenWait(h) })
		}
		if canShortenWait(s.current.Load().Record) {
			backoff.Sleep(ctx, minInterval)
		} else {
			backoff.Until(ctx, changed)
		}
	}
}
