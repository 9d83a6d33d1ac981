package cli

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestAbandonedChangeSaysThatItMayContinue(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"switchover", "leave", "remove n2 --force", "pause", "resume", "reseed n2", "snapshot app",
		"rollback app --txid 1 --yes"} {
		for _, end := range []error{context.Canceled, context.DeadlineExceeded, api.ErrRefused} {
			ctx, interrupt := context.WithCancel(t.Context())
			n := startNode(t, "lsn1-a", tableStatus())
			n.onOperation = func(string) error {
				if end == context.Canceled {
					interrupt()
				}
				return end
			}
			var messages strings.Builder
			a := &app{ctx: ctx, out: io.Discard, err: &messages, settings: &settings{}}
			code := a.main(append(strings.Fields(command), "--data-dir", n.dataDir))
			if code != 1 || strings.Contains(messages.String(), "may continue") != (end != api.ErrRefused) {
				t.Errorf("%s, %v: exit status %d: %s", command, end, code, &messages)
			}
			interrupt()
		}
	}
}
