package stream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// streamLookupTimeout limits the search for a subject's stream, which gets no response if the user lacks the permission.
const streamLookupTimeout = 2 * time.Second

// explainSilence returns the reason why no stream has responded to a message on subject. A stream without a leader does not
// subscribe to its subjects, so the server reports it like a missing one.
func (k *JetStream) explainSilence(ctx context.Context, c *jetStreamConn, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, streamLookupTimeout)
	defer cancel()
	name, err := c.js.StreamNameBySubject(ctx, subject)
	last := k.lastStream.Load()
	// The server searches only its own domain.
	maybeElsewhere := last != nil && last.domain != ""
	switch {
	case err == nil:
		return fmt.Errorf("JetStream stream %s has no leader, as during an election; if that lasts, check its NATS servers", name)
	case errors.Is(err, jetstream.ErrStreamNotFound) && !maybeElsewhere:
		return ErrNotKept
	case last != nil:
		return fmt.Errorf("JetStream stream %s no longer responds, as during an election; "+
			"if that lasts, check its NATS servers and its subjects", last.name)
	}
	return fmt.Errorf("%w, unless one is electing its leader", ErrNotKept)
}
