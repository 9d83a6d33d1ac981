package httpapi

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/optional/app/onprimary"
	"github.com/lsnode/lsnode/node/api"
)

// commandRegistry returns the registry of a node whose role never changes.
func commandRegistry(role func() onprimary.Role) *onprimary.Registry {
	return onprimary.New(onprimary.Config{Role: role, Restoring: func() bool { return false },
		Changed: func() <-chan struct{} { return nil }, TermOver: func(uint64) <-chan struct{} { return nil }})
}

// A token rotation ends a waiting worker's request, but must not kill a running worker.
func TestOnlyRunningWorkerOutlivesItsToken(t *testing.T) {
	for _, epoch := range []uint64{0, 1} {
		n := newRotatingNode(t, 0)
		commands := commandRegistry(func() onprimary.Role { return onprimary.Role{Epoch: epoch, Renewal: 5 * time.Millisecond} })
		n.server.cfg.OnPrimary = commands.Serve // before the first request
		ctx, hangUp := context.WithCancel(n.ctx)
		defer hangUp()
		steps, c := 0, &api.Client{Address: n.address, Token: testToken}
		err := c.OnPrimary(ctx, api.CommandRequest{Program: "x" + strings.Repeat("é", 1000), Worker: true}, func(api.CommandStep) {
			switch steps++; steps {
			case 1:
				n.rotate("lsn1-next")
			case 10:
				hangUp()
			}
			for _, running := range commands.Running() {
				if len(running.Program) > maxProgram || !utf8.ValidString(running.Program) {
					t.Fatalf("the program's name is %q, want at most %d bytes of UTF-8", running.Program, maxProgram)
				}
			}
		})
		if outlived := errors.Is(err, context.Canceled); outlived != (epoch != 0) {
			t.Errorf("in epoch %d, the request has ended with: %v", epoch, err)
		}
	}
}
