package advertise

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
		named     string
		inUse     bool
		responses []response
		want      string
	}{
		"a new node prefers its peer's network":  {"", false, []response{voter("private", "current private")}, "private"},
		"a name for that network stays":          {"private", false, []response{voter("private", "current private")}, "current"},
		"unless the peer cannot resolve it":      {"private", false, []response{voter("private", "private")}, "private"},
		"an outbound gateway does not lead back": {"", false, []response{voter("gateway", "current dialed")}, "current"},
		"a forwarded port":                       {"", false, []response{voter("gateway", "dialed")}, "dialed"},
		"a working address stays":                {"", true, []response{voter("private", "current private"), {}}, "current"},
		"more voters reach another address":      {"", true, []response{voter("private", "current private"), voter("private", "private")}, "private"},
		"a replica breaks a tie":                 {"", true, []response{voter("current", "current dialed"), peer(1, "", "dialed")}, "dialed"},
		"replicas do not outvote a voter":        {"", true, []response{voter("", "current"), peer(1, "", "dialed"), peer(1, "", "dialed")}, "current"},
		"no peer reaches the node":               {"", false, []response{voter("gateway", ""), {}}, ""},
	} {
		if got := choose([]string{"current", "initial", "dialed"}, c.named, c.inUse, c.responses); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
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
