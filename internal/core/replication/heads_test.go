package replication

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/walstream/pull"
)

func TestSlowPrimaryGetsMoreTimeToListManyDatabases(t *testing.T) {
	for databases, want := range map[int]time.Duration{0: time.Second, 500: 6 * time.Second, 5000: 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			hang := func(ctx context.Context) (net.Conn, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			h := headCache{client: pull.NewClient(pull.ClientConfig{Dial: hang}), databases: databases,
				writable: func(context.Context) bool { return false }}
			began := time.Now()
			if h.get(t.Context(), "app"); time.Since(began) != want {
				t.Errorf("with %d databases, the request ended after %v, want %v", databases, time.Since(began), want)
			}
		})
	}
}
