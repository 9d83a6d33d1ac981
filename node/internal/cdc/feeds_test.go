package cdc

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
)

// TestStoppedFeed checks that a client's stream fails if the database is unregistered, and is only canceled if
// the node stops. The API sends an "error" event for every error but a cancellation.
func TestStoppedFeed(t *testing.T) {
	for _, cause := range []error{errUnregistered, context.Canceled} {
		ctx, stop := context.WithCancelCause(t.Context())
		k := &runningFeed{ctx: ctx, stop: stop, Feed: changelog.New(changelog.Config{})}
		go k.stop(cause)
		if err := k.followClient(t.Context(), "", changelog.Filter{}, nil); !errors.Is(err, cause) {
			t.Errorf("got %v, want %v", err, cause)
		}
	}
}
