package pull

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// A server that predates deltas refuses the option. The client repeats the request without it, and still merges.
func TestOlderServerIsAskedWithoutDeltas(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 10)
	q := Since{Database: "db", After: d.position, Deltas: true}
	d.commit(t, r, 10, 2)
	_, c := serve(t, ServerConfig{Log: d.log, Delta: func(string, walstream.Position) []byte {
		t.Error("deltas were requested again")
		return nil
	}})
	dial, refused := c.cfg.Dial, false
	c.cfg.Dial = func(ctx context.Context) (net.Conn, error) {
		if refused {
			return dial(ctx)
		}
		refused = true
		return script{r: bytes.NewReader(frames(func(l *link) error {
			return errors.Join(l.send(frameHello, encodeHello(1, 1)), l.sendNow(frameError, encodeError(ErrRefused)))
		}))}, nil
	}
	for range 2 {
		if b, err := c.Backlog(t.Context(), q); err != nil || b.End != d.position {
			t.Errorf("backlog: %+v, %v", b, err)
		}
	}
	if got, err := pull(t.Context(), c, q); err != nil || len(got) != 1 {
		t.Errorf("pulled %v, %v", got, err)
	}
}

// Commits that arrive during a pull are left to the live stream. Sending them twice would fill a half-full link.
func TestPullOfDeltasEndsWhereTheLogEnded(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 10)
	q := Since{Database: "db", After: d.position, Deltas: true}
	d.commit(t, r, 10, 2)
	end := d.position
	_, c := serve(t, ServerConfig{Log: d.log, Delta: func(_ string, after walstream.Position) []byte {
		if after == q.After {
			d.commit(t, r, 10, 3)
		}
		return nil
	}})
	if got, err := pull(t.Context(), c, q); err != nil || len(got) != 1 {
		t.Errorf("pulled %v, %v; want only %v", got, err, end)
	}
}
