// This file lets the caller of a dial limit the TCP handshake separately from the whole attempt, which also
// includes TLS and may try several addresses.

package mux

import (
	"context"
	"time"
)

type connectTimeoutKey struct{}

// WithConnectTimeout returns a context whose dials give up on a TCP handshake after d.
func WithConnectTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, connectTimeoutKey{}, d)
}

// ConnectTimeout returns the limit set by [WithConnectTimeout], or zero if there is none.
func ConnectTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(connectTimeoutKey{}).(time.Duration)
	return d
}
