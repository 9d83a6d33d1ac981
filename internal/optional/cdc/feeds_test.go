package cdc

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// TestStoppedFeed checks that a client's stream ends with errUnregistered if the database is unregistered, and
// with context.Canceled if the node stops. The difference matters because the API sends errUnregistered to the
// client as an error event, but ends a canceled stream silently.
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
