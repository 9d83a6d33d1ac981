package advertise

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// testHost has a private network, a public one, and IPv6, with floating and temporary addresses.
var testHost = interfaces{
	{netip.MustParsePrefix("10.0.0.1/24"), 2, 0},
	{netip.MustParsePrefix("10.0.0.99/32"), 2, 0},
	{netip.MustParsePrefix("10.0.0.100/24"), 2, syscall.IFA_F_SECONDARY},
	{netip.MustParsePrefix("192.0.2.1/24"), 3, 0},
	{netip.MustParsePrefix("10.0.0.7/32"), 4, 0},
	{netip.MustParsePrefix("fd00::99/128"), 2, 0},
	{netip.MustParsePrefix("fd00::100/64"), 2, 0},
	{netip.MustParsePrefix("fd00::abcd/64"), 2, syscall.IFA_F_TEMPORARY},
	{netip.MustParsePrefix("fd00::1/64"), 2, 0},
}

const (
	name, private, public         = "name:1", "10.0.0.1:1", "192.0.2.1:1"
	ipv6, temporary               = "[fd00::1]:1", "[fd00::abcd]:1"
	secondary, gateway, forwarded = "10.0.0.100:1", "198.51.100.1:1", "198.51.100.2:1"
)

func TestPermanent(t *testing.T) {
	for address, want := range map[string]string{private: private, secondary: private, "10.0.0.99:1": private, public: public,
		"10.0.0.7:1": "10.0.0.7:1", "10.0.0.8:1": "10.0.0.8:1", temporary: ipv6, "[fd00::99]:1": ipv6, "[fd00::100]:1": ipv6,
		name: name, "": ""} {
		if got := testHost.permanent(address); got != want {
			t.Errorf("%q: got %q, want %q", address, got, want)
		}
	}
	if !readInterfaces().has("127.0.0.1:1") {
		t.Errorf("the loopback address is not in %v", readInterfaces())
	}
}

func TestRank(t *testing.T) {
	all := []string{name, private, public, ipv6, temporary, secondary, forwarded}
	peer := func(source string, reached ...string) []response {
		return []response{{Source: source, Reached: reached}}
	}
	for title, c := range map[string]struct {
		keep      bool
		named     []string
		responses []response
		want      string
	}{
		"a new node prefers its peer's network":  {false, []string{public}, peer(private, all...), private},
		"and a name for that network":            {false, []string{private}, peer(private, all...), name},
		"also with several addresses":            {false, []string{private, ipv6}, peer(temporary, all...), name},
		"unless the peer cannot resolve it":      {false, []string{private}, peer(private, private), private},
		"or gossip would use a closed address":   {false, []string{public, private}, peer(private, name, private), private},
		"a temporary source names its network":   {false, nil, peer(temporary, all...), ipv6},
		"and is never chosen":                    {false, nil, peer(temporary, temporary), ""},
		"a floating source names its network":    {false, nil, peer(secondary, all...), private},
		"and is the last resort":                 {false, nil, peer(secondary, secondary), secondary},
		"an outbound gateway does not lead back": {false, nil, peer(gateway, public, forwarded), public},
		"a forwarded port":                       {false, nil, peer(gateway, forwarded), forwarded},
		"a guide names the network":              {false, []string{public}, append(peer(public, all...), response{Source: private, Reached: all, guide: true}), private},
		"a working address stays":                {true, []string{private}, peer(private, all...), public},
		"until a voter cannot reach it":          {true, nil, append(peer(private, all...), peer(private, private)...), private},
	} {
		o := options{interfaces: testHost, current: public, initial: name, dialed: forwarded, named: c.named}
		if got, _ := mostReached(o.rank(c.keep, c.responses), c.responses); got != c.want {
			t.Errorf("%s: got %q, want %q", title, got, c.want)
		}
	}
}

func TestOnlyVotersCountAndGuide(t *testing.T) {
	var got []string
	for _, r := range ofVoters([]response{
		{node: "replica", asked: "r:1", Settled: "r:1"}, {node: "joined", asked: "j:1"}, {node: "joined", asked: "joined@j:2"},
		{node: "settled", asked: "settled@s:1", Settled: "s:1"}, {node: "moving", asked: "moving@m:1", Settled: "m:2"},
		{node: "older", asked: "older@o:1"},
	}, []string{"joined@j:2", "settled@s:1", "moving@m:1", "older@o:1"}) {
		got = append(got, fmt.Sprint(r.node, " ", r.guide))
	}
	if want := []string{"joined true", "settled true", "moving false", "older false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// open returns the Address of a node on the loopback interface, as if that address were a guess.
func open(t *testing.T, token secure.Token, id string) *Address {
	credentials, err := secure.NewCredentials(token, id)
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(t.Context(), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	a := &Address{Initial: m.Addr().String(), current: m.Addr().String(), config: Config{Mux: m, Life: id,
		Path: filepath.Join(t.TempDir(), "address.json"), Changed: new(notify.Notifier), Logger: slog.New(slog.DiscardHandler)}}
	m.Handle(protocol, a.serve)
	return a
}

func TestChoiceSettlesOnce(t *testing.T) {
	a := open(t, secure.NewToken(), "a")
	for _, step := range []struct {
		what, source string
		guide        bool
		failures     int // rounds in which the current address is not reached
		want         string
	}{
		{"a provisional choice", gateway, false, 0, gateway},
		{"another peer", forwarded, false, 0, gateway},
		{"a guide", forwarded, true, 0, forwarded},
		{"another guide", gateway, true, 0, forwarded},
		{"one failed connection", gateway, true, 1, forwarded},
		{"an unreachable address", gateway, true, 2, gateway},
	} {
		a.choose(t.Context(), func(candidates []string) []response {
			if step.failures--; step.failures >= 0 {
				candidates = nil
			}
			return []response{{Source: step.source, guide: step.guide, Reached: append([]string{step.source}, candidates...)}}
		})
		restarted := &Address{Initial: a.Initial, config: a.config}
		restarted.load(nil)
		if a.Current() != step.want || restarted.Current() != step.want || restarted.settled != step.guide {
			t.Fatalf("%s: got %s, want %s; stored: %+v", step.what, a.Current(), step.want, restarted.stored)
		}
	}
}

func TestDialBackIsLimited(t *testing.T) {
	token := secure.NewToken()
	a, peer := open(t, token, "a"), open(t, token, "b")
	addresses := []string{"", "no port", mux.At("a", a.Initial), fmt.Sprint(":", a.config.Mux.Addr().Port)}
	var want []string
	for i := range 2 * maxAddresses {
		address := fmt.Sprint([]string{"localhost:", "127.0.0.1:"}[i%2], open(t, token, "a").config.Mux.Addr().Port)
		addresses, want = append(addresses, address, address), append(want, address)
	}
	want = slices.Sorted(slices.Values(want[:maxAddresses]))
	if got := a.askAll(t.Context(), []string{peer.Initial}, addresses); len(got) != 1 || !slices.Equal(got[0].Reached, want) {
		t.Errorf("got %+v, want %q", got, want)
	}
}

func TestReasonsForCheck(t *testing.T) {
	for title, c := range map[string]struct {
		current string
		before  interfaces
		doubted bool
		want    time.Duration // in virtual time, up to a poll
	}{
		"none":              {gateway, nil, false, recheckInterval},
		"the address left":  {gateway, interfaces{{Prefix: netip.MustParsePrefix("198.51.100.1/24")}}, false, 0},
		"a doubted address": {gateway, nil, true, 0},
		"a doubted name":    {name, nil, true, namePatience},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &Address{current: c.current, config: Config{Changed: new(notify.Notifier)}}
			a.doubted.Store(c.doubted)
			began, voters := time.Now(), []string{"b@b:1"}
			a.awaitReason(t.Context(), recheckInterval, c.before, voters, func() (_, _ []string) { return voters, nil })
			if got := time.Since(began); got < c.want || got > c.want+pollInterval {
				t.Errorf("%s: checked after %v", title, got)
			}
		})
	}
}

// fixedResolver resolves every name to the same addresses.
type fixedResolver struct {
	discover.Resolver
	addresses []string
}

func (r fixedResolver) LookupHost(context.Context, string) ([]string, error) { return r.addresses, nil }

func TestResolvePrefersPreviousAddressThenIPv4(t *testing.T) {
	resolver := fixedResolver{addresses: []string{"fd00::1", "10.0.0.1", "192.0.2.1"}}
	for previous, want := range map[string]string{"": private, gateway: private, ipv6: ipv6, public: public} {
		at, _ := netip.ParseAddrPort(previous)
		if got, err := Resolve(t.Context(), resolver, name, at); err != nil || got.String() != want {
			t.Errorf("after %q: got %v (%v), want %s", previous, got, err, want)
		}
	}
}

func TestStoredAddressAppliesOnlyToItsHost(t *testing.T) {
	config := open(t, secure.NewToken(), "a").config
	host, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	local := fmt.Sprint("10.0.0.1:", config.Mux.Addr().Port)
	load := func() string {
		a := &Address{Initial: name, Host: host, config: config}
		a.load(testHost)
		return a.Current()
	}
	for stored, want := range map[choice]string{
		{choiceVersion, forwarded, name, host, false}:        forwarded,
		{choiceVersion, forwarded, name, other, true}:        "",
		{choiceVersion, forwarded, "clone:1", host, true}:    "",
		{choiceVersion, local, "renamed:1", other, true}:     local,
		{choiceVersion, private, "name:2", host, true}:       "",
		{choiceVersion, ipv6, name, host, false}:             ipv6,
		{choiceVersion, temporary, name, host, false}:        "",
		{choiceVersion, "[fd00::dead]:1", name, host, false}: "",
		{choiceVersion + 1, local, name, host, true}:         "",
	} {
		if err := durable.WriteJSON(config.Path, stored, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := load(); got != want {
			t.Errorf("%+v: got %q, want %q", stored, got, want)
		}
	}
	if err := os.WriteFile(config.Path, []byte("{"), 0o600); err != nil || load() != "" {
		t.Errorf("a damaged file gives %q (%v)", load(), err)
	}
}

func TestStoredChoiceDoesNotCostTheName(t *testing.T) {
	config := open(t, secure.NewToken(), "a").config
	local := fmt.Sprint("10.0.0.1:", config.Mux.Addr().Port)
	// The host has a new IP address. At its last start, its name either resolved or did not.
	for last, settled := range map[string]bool{name: true, local: false} {
		if err := durable.WriteJSON(config.Path, choice{choiceVersion, last, last, netip.IPv6Loopback(), true}, 0o600); err != nil {
			t.Fatal(err)
		}
		a := &Address{Initial: name, config: config}
		a.load(testHost)
		if a.Current() != last || a.settled != settled {
			t.Errorf("after %s: got %q, settled %v", last, a.Current(), a.settled)
		}
	}
}

func TestDialBackCountsOnlyTheAskingProcess(t *testing.T) {
	token := secure.NewToken()
	a, peer, other := open(t, token, "a"), open(t, token, "b"), open(t, token, "c")
	got := a.askAll(t.Context(), []string{a.Initial, peer.Initial}, []string{a.Initial, other.Initial})
	if len(got) != 1 || got[0].Source != "" || !slices.Equal(got[0].Reached, []string{a.Initial}) {
		t.Errorf("got %+v", got)
	}
	oversized := request{Life: "a", Addresses: []string{a.Initial, strings.Repeat("x", maxMessage)}}
	if r, err := a.ask(t.Context(), peer.Initial, oversized); err == nil {
		t.Errorf("an oversized request got %+v", r)
	}
}

func TestAddressMovesOnlyOnEvidence(t *testing.T) {
	a := open(t, secure.NewToken(), "a")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, reached := range map[context.Context][]string{t.Context(): nil, canceled: {gateway}} {
		if a.choose(ctx, func([]string) []response { return []response{{Source: gateway, Reached: reached}} }) || a.Current() != a.Initial {
			t.Errorf("moved to %q after %v was reached (%v)", a.Current(), reached, ctx.Err())
		}
	}
}

func TestReplicasHaveNoSayAmongVoters(t *testing.T) {
	token := secure.NewToken()
	a, replica, down := open(t, token, "a"), open(t, token, "r"), open(t, secure.NewToken(), "v")
	a.config.Peers = func() []string { return []string{replica.Initial} }
	replicas := []string{mux.At("r", replica.Initial)}
	if a.check(t.Context(), []string{mux.At("v", down.Initial)}, replicas) {
		t.Error("a replica has confirmed the address in place of a voter")
	}
	if !a.check(t.Context(), nil, replicas) || a.settledAddress() != "" {
		t.Errorf("without voters, the choice is not provisional: %+v", a.stored)
	}
}
