package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/proxy"
)

func TestTwoPortsNeedADeployThatCanUseThem(t *testing.T) {
	one := proxy.Route{Listen: ":81", Target: "127.0.0.1:4000"}
	two := proxy.Route{Listen: ":80", Target: "127.0.0.1:3000", Alternate: "127.0.0.1:3001"}
	for want, c := range map[string]Config{
		"":               {Exec: "app", ExecHealth: "/up", Proxies: []proxy.Route{two, one}},
		"need --exec":    {Proxies: []proxy.Route{two}},
		"only the first": {Exec: "app", Proxies: []proxy.Route{one, two}},
		"must be a path": {Exec: "app", ExecHealth: "http://127.0.0.1:3000/up", Proxies: []proxy.Route{two}},
	} {
		err := errors.Join(c.validateProxies()...)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
