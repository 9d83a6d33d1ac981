// Package dialing lets the caller of a dial limit the TCP handshake separately from the whole attempt, which also
// includes TLS and may try several addresses.
package dialing

import (
	"context"
	"time"
)

type key struct{}

// WithConnectTimeout returns a context whose dials give up on a TCP handshake after d.
func WithConnectTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, key{}, d)
}

// ConnectTimeout returns the limit set by [WithConnectTimeout], or zero if there is none.
func ConnectTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(key{}).(time.Duration)
	return d
}
