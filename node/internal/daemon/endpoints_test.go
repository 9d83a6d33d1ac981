package daemon

import (
	"net"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// checkPortsFree detects an HTTP or proxy port that is in use. A node runs this check before it joins a
// cluster. Otherwise it would join, fail to listen and exit, leaving the cluster with a dead member.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	other, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer other.Close()
	taken := other.Addr().String()
	for _, cfg := range []config.Config{
		{HTTP: taken},
		{HTTP: "127.0.0.1:0", Proxies: []proxy.Route{{Listen: taken, Target: "127.0.0.1:1"}}},
	} {
		n := &httpEndpoints{Config: &cfg, Network: network.From(t.Context())}
		if err := n.checkPortsFree(); err == nil || !strings.Contains(err.Error(), taken) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}
