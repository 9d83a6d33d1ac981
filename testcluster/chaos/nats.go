package chaos

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
)

// ServeNATS runs a NATS server at address until ctx is done. It is meant to run in a separate process that
// a fault can kill.
func ServeNATS(ctx context.Context, address string) error {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("serve NATS: %w", err)
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return fmt.Errorf("serve NATS at %s: %w", address, err)
	}
	s, err := natsserver.NewServer(&natsserver.Options{Host: host, Port: port, NoSigs: true})
	if err != nil {
		return fmt.Errorf("serve NATS at %s: %w", address, err)
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		return fmt.Errorf("serve NATS at %s: it does not listen after 10 s", address)
	}
	<-ctx.Done()
	s.Shutdown()
	return nil
}
