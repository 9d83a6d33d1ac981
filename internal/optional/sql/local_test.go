package sql

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// confirmingHost is a Host whose Confirm method has a fixed result.
type confirmingHost struct {
	Host
	bookmark string
	err      error
}

func (h confirmingHost) Confirm(context.Context, string, int64) (string, error) {
	return h.bookmark, h.err
}

// A commit that was not captured in its term gets a position or fails, so no write is acknowledged without a bookmark.
func TestUncapturedCommitGetsPosition(t *testing.T) {
	end := walstream.Position{Epoch: 3, TXID: 7}
	for host, want := range map[confirmingHost]walstream.Position{{bookmark: end.Bookmark()}: end, {err: errors.New("no quorum")}: {}} {
		out := &outcome{confirm: func(context.Context) error { return nil }}
		(&Service{host: host}).locate(t.Context(), "app", out)
		if err := out.confirm(t.Context()); out.at != want || !errors.Is(err, host.err) {
			t.Errorf("%+v: position %v, %v", host, out.at, err)
		}
	}
}
