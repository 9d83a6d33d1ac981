package stream

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// The servers announce IP addresses and require a password, and their certificate has only the configured name.
func TestNewClientsUseAnAnnouncedServerWhileTheConfiguredOneIsDown(t *testing.T) {
	certificate, authority := selfSigned(t, "localhost")
	login := Login{CA: write(t, filepath.Join(t.TempDir(), "ca"), authority)}
	start := func(routes []*url.URL) *server.Server {
		return natsWith(t, server.Options{Username: "site", Password: "a,b", TLSTimeout: wiretest.Timeout.Seconds(),
			TLSConfig: &tls.Config{Certificates: []tls.Certificate{certificate}},
			Cluster:   server.ClusterOpts{Name: "site", Host: "127.0.0.1", Port: -1}, Routes: routes})
	}
	other := start(nil)
	configured := start(server.RoutesFromStr("nats://" + other.ClusterAddr().String()))
	servers := fmt.Sprintf("tls://site:a,b@localhost:%d", configured.Addr().(*net.TCPAddr).Port)

	var pool ServerPool
	var in inbox
	subscriber := SubscriberConfig{URL: servers, Login: login, Pool: &pool, Sealer: sealer(t, cluster, 1), Handle: in.handle}
	follow(t, subscriber)
	testenv.Eventually(t, "an announcement", func() bool { _, _, ok := pool.next(); return ok })
	configured.Shutdown()
	configured.WaitForShutdown()

	connected := func() bool {
		nc, err := pool.dial(t.Context(), login, servers, wiretest.Timeout)
		nc.Close()
		return err == nil
	}
	testenv.Eventually(t, "a connection to the other server", connected)
	// Leave one address, so that the subscriber's single attempt does not depend on their order.
	pool.mu.Lock()
	pool.addresses = []string{other.Addr().String()}
	pool.mu.Unlock()

	follow(t, subscriber)
	p, err := ConnectPublisher(ExternalConfig{URL: servers, Login: login, Pool: &pool, Cluster: cluster, Sealer: subscriber.Sealer})
	testenv.Must(t, err)
	defer p.Close()
	testenv.Must(t, p.Standing("db", walstream.Position{Epoch: 1, TXID: 1, Checksum: walstream.ChecksumFlag}))
	testenv.Eventually(t, "a message through the other server", func() bool { return in.count() == 1 })
}
