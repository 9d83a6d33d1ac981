package stream

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// slowLogins is a NATS server behind a link that withholds the clients' logins, until fast is set.
type slowLogins struct {
	url  string
	fast atomic.Bool
}

// newSlowLogins starts a server whose user may use the given subjects.
func newSlowLogins(t *testing.T, subjects string) *slowLogins {
	testenv.Extended(t, "waits in real time")
	allowed := &server.SubjectPermission{Allow: []string{subjects}}
	s := natsWith(t, server.Options{AuthTimeout: 0.2, Users: []*server.User{
		{Username: "lsnode", Password: "x", Permissions: &server.Permissions{Publish: allowed, Subscribe: allowed}},
	}})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	l := &slowLogins{url: "nats://lsnode:x@" + listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go l.forward(client, s.Addr().String())
		}
	}()
	return l
}

// forward connects a client to the server, until either closes its connection.
func (l *slowLogins) forward(client net.Conn, address string) {
	defer client.Close()
	upstream, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	to := io.Discard
	if l.fast.Load() {
		to = upstream
	}
	go func() {
		defer upstream.Close()
		_, _ = io.Copy(to, client)
	}()
	_, _ = io.Copy(client, upstream)
}

// The connection's problem must end even if the server then denies the subjects.
func TestConnectionClearsASlowLogin(t *testing.T) {
	t.Parallel()
	logins := newSlowLogins(t, "other.>")
	l := newPubSub(t, logins.url, Login{})
	for _, troubles := range []*Troubles{l.pubTroubles, l.subTroubles} {
		var text string
		testenv.Eventually(t, "the timeout is reported", func() bool {
			text = troubles.String()
			return strings.Contains(text, "Authentication Timeout")
		})
		if strings.Contains(text, "password") || !strings.Contains(text, "took too long") {
			t.Errorf("wrong advice for a slow login: %s", text)
		}
	}

	logins.fast.Store(true)
	testenv.Eventually(t, "only the denied subjects are reported", func() bool {
		_ = l.out.Standing("db", wiretest.At(1, 1)) // dropped until the publisher has connected
		return strings.HasPrefix(l.pubTroubles.String(), "publish on ") && strings.HasPrefix(l.subTroubles.String(), "subscribe on ")
	})
}

func TestJetStreamConnectsAfterASlowLogin(t *testing.T) {
	t.Parallel()
	logins := newSlowLogins(t, ">")
	sink := NewJetStream(t.Context(), logins.url, Login{})
	var err error
	testenv.Eventually(t, "the timeout is reported", func() bool {
		_, err = sink.Most()
		return err != nil && strings.Contains(err.Error(), "Authentication Timeout")
	})
	if !strings.Contains(err.Error(), "took too long") {
		t.Errorf("no advice for a slow login: %v", err)
	}
	logins.fast.Store(true)
	testenv.Succeeds(t, "a connection", func() error { _, err := sink.Most(); return err })
}
