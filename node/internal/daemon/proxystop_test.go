package daemon

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The only voter stops while no application runs, and a stalled client delays its exit. It releases its held request,
// whereas the other host holds each of its own until --proxy-hold expires. None gets status 502.
func TestStoppingSoleVoterRefusesRequests(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const hold = 10 * time.Second
		dir, target := t.TempDir(), freeAddress(t)
		configure := func(name string) Config {
			return Config{Name: name, DataDir: filepath.Join(dir, name), Embedded: true,
				Databases: []Database{{Name: "app", Path: filepath.Join(dir, name+".db")}},
				Proxies:   []proxy.Route{{Listen: freeAddress(t), Target: target}}, ProxyRules: proxy.Rules{Hold: hold}}
		}
		first, second := configure("n1"), configure("n2")
		dbtest.CreateTable(t, first.Databases[0].Path)
		primary := start(t, first)
		primary.waitFor("a term as primary", func() bool { return primary.state("app") == api.StatePrimary })
		token, err := os.ReadFile(filepath.Join(first.DataDir, "cluster.token"))
		testenv.Must(t, err)
		second.Token, second.Peers = strings.TrimSpace(string(token)), []string{primary.peer()}
		follower := start(t, second)
		follower.waitFor("a replica", func() bool { return follower.state("app") == api.StateStreaming })

		post := func(host Config, wantHeld bool) {
			began := time.Now()
			resp, err := primary.http.Post("http://"+host.Proxies[0].Listen, "", nil)
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if took := time.Since(began); resp.StatusCode != http.StatusServiceUnavailable || (took > hold/2) != wantHeld {
				t.Errorf("%s responded with %s after %s", host.Name, resp.Status, took)
			}
		}
		ctx := virtualtest.Context(t)
		stalled, err := network.From(ctx).Dial(ctx, net.Dialer{}, first.Proxies[0].Listen)
		testenv.Must(t, err)
		defer stalled.Close()
		_, err = io.WriteString(stalled, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n")
		testenv.Must(t, err)

		var requests sync.WaitGroup
		defer requests.Wait()
		requests.Go(func() { post(first, false) })
		requests.Go(func() { post(second, true) })
		time.Sleep(time.Second)
		requests.Go(func() { time.Sleep(2 * time.Second); post(second, true) })
		primary.stop()
	})
}
