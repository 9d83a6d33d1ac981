package advertise

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/walstream/durable"
)

func TestChoose(t *testing.T) {
	peer := func(weight int, source, reached string) response {
		return response{Source: source, Reached: strings.Fields(reached), weight: weight}
	}
	voter := func(source, reached string) response { return peer(maxAsked+1, source, reached) }
	for name, c := range map[string]struct {
		keep      bool
		responses []response
		want      string
	}{
		"a new node prefers its peer's network":  {false, []response{voter("private", "current private")}, "private"},
		"a name for that network stays":          {true, []response{voter("private", "current private")}, "current"},
		"unless the peer cannot resolve it":      {true, []response{voter("private", "private")}, "private"},
		"an outbound gateway does not lead back": {false, []response{voter("gateway", "current dialed")}, "current"},
		"a forwarded port":                       {false, []response{voter("gateway", "dialed")}, "dialed"},
		"a working address stays":                {true, []response{voter("private", "current private"), {}}, "current"},
		"more voters reach another address":      {true, []response{voter("private", "current private"), voter("private", "private")}, "private"},
		"a replica breaks a tie":                 {true, []response{voter("current", "current dialed"), peer(1, "", "dialed")}, "dialed"},
		"replicas do not outvote a voter":        {true, []response{voter("", "current"), peer(1, "", "dialed"), peer(1, "", "dialed")}, "current"},
		"no peer reaches the node":               {false, []response{voter("gateway", ""), {}}, ""},
	} {
		if got := choose([]string{"current", "initial", "dialed"}, c.keep, c.responses); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// fixedResolver resolves every name to the same addresses.
type fixedResolver struct {
	discover.Resolver
	addresses []string
}

func (r fixedResolver) LookupHost(context.Context, string) ([]string, error) { return r.addresses, nil }

// A container on two networks and a host with IPv4 and IPv6 keep their names.
func TestNameWithSeveralAddresses(t *testing.T) {
	a := &Address{config: Config{Resolver: fixedResolver{addresses: []string{"10.0.1.1", "10.0.2.1", "fd00::1"}}}}
	first := netip.MustParseAddrPort("10.0.1.1:7400")
	for source, want := range map[string]bool{"10.0.1.1:7400": true, "10.0.2.1:7400": true, "[fd00::1]:7400": true,
		"10.0.3.1:7400": false, "": false} {
		r := response{Source: source, Reached: []string{"name:7400", source, first.String()}}
		if got := a.namesSource(t.Context(), "name:7400", first, []response{r}); got != want {
			t.Errorf("source %q: got %v", source, got)
		}
	}
	r := response{Source: "10.0.2.1:7400", Reached: []string{"name:7400", "10.0.2.1:7400"}}
	if a.namesSource(t.Context(), "name:7400", first, []response{r}) {
		t.Error("the name is preferred although gossip would use an unreachable address")
	}
}

func TestStoredAddressAppliesOnlyToItsHost(t *testing.T) {
	credentials, err := secure.NewCredentials(secure.NewToken(), "a")
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(t.Context(), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	host, other, local := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2"), m.Addr().String()
	a := &Address{Initial: "name:7400", Host: host,
		config: Config{Mux: m, Path: filepath.Join(t.TempDir(), "address.json"), Logger: slog.New(slog.DiscardHandler)}}
	for stored, want := range map[choice]string{
		{choiceVersion, "192.0.2.9:7400", "name:7400", host}:  "192.0.2.9:7400",
		{choiceVersion, "192.0.2.9:7400", "name:7400", other}: "",
		{choiceVersion, "192.0.2.9:7400", "clone:7400", host}: "",
		{choiceVersion, local, "renamed:7400", other}:         local,
		{choiceVersion, "127.0.0.1:1", "name:1", host}:        "",
		{choiceVersion + 1, local, "name:7400", host}:         "",
	} {
		if err := durable.WriteJSON(a.config.Path, stored, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := a.load(); got != want {
			t.Errorf("%+v: got %q, want %q", stored, got, want)
		}
	}
	if err := os.WriteFile(a.config.Path, []byte("{"), 0o600); err != nil || a.load() != "" {
		t.Errorf("a damaged file gives %q (%v)", a.load(), err)
	}
}
