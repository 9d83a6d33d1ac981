// Package advertise chooses the address at which other nodes reach this node.
//
// A configured address is final. Otherwise the node starts with a guess, the host's name or the address of its default
// route. That is often the wrong one of several networks, or hidden behind NAT, so the node asks its peers to connect
// back:
//
//	node ── "try these addresses" ──▶ peer ── dials each, and the source address of the request ──▶ node
//	     ◀── the addresses that led to this process ──
//
// A new node prefers its name if that leads over the network through which it joined, and otherwise its permanent
// address there. That settles the choice. Later the node moves only if a host that may vote cannot reach it. The choice
// is stored, because a restarted node may have no peer to ask.
//
// The peers that identify the network are called guides. They are the peers that the node joined through, or else the
// voters that have settled. The first node of a cluster, and a node whose choice was stored by an older version, choose
// provisionally until a guide responds.
//
// Read replicas have no say among voters. A replica outside their network uses other addresses; see [mux.Mux.Detours].
//
// Safety does not depend on the choice, because every connection authenticates its peer.
package advertise

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Config holds the dependencies of an [Address].
type Config struct {
	Mux      *mux.Mux
	Given    string // the configured address; may be empty
	Path     string // the file that stores the choice
	Life     string // the ID of this process
	Resolver discover.Resolver
	Peers    func() []string // returns the configured peers, as "host:port"
	// Changed is the member's notifier. It signals that the peers may have changed, and is signaled after a move.
	Changed *notify.Notifier
	Logger  *slog.Logger
}

// Address is this node's advertised address. It is safe for concurrent use.
type Address struct {
	// Initial is the configured or guessed address.
	Initial string
	// Host is the IP address of the host's default route.
	Host    netip.Addr
	config  Config
	fixed   bool // the address is configured
	moved   notify.Notifier
	doubted atomic.Bool // see [Address.Doubt]
	// Only the goroutine that chooses uses these fields.
	stored choice // the content of the file
	chosen bool   // this process has chosen, at least provisionally

	mu      sync.Mutex
	current string // guarded by mu
	dialed  string // the address at which a peer last reached this node; guarded by mu
	local   string // see [Address.Local]; guarded by mu
	settled bool   // the choice is not provisional; guarded by mu
}

// choiceVersion is the version of the format of [choice].
const choiceVersion = 1

// choice is the content of the file. The guesses identify the host, because a data directory can move to another one.
type choice struct {
	Version int        `json:"version"`
	Address string     `json:"address"`
	Initial string     `json:"initial"`
	Host    netip.Addr `json:"host"`
	Settled bool       `json:"settled,omitempty"` // older versions omit it
}

// Open returns the configured, stored or guessed address, and starts serving the peers' requests.
func Open(ctx context.Context, config Config) (_ *Address, err error) {
	a := &Address{config: config, fixed: config.Given != "" || !config.Mux.Addr().IP.IsUnspecified()}
	if a.Host, err = hostIP(); err != nil && !a.fixed {
		return nil, fmt.Errorf("find an address to advertise: %w; specify one with --advertise HOST:PORT", err)
	}
	if a.Initial, err = initial(ctx, config.Given, config.Mux.Addr(), a.Host); err != nil {
		return nil, err
	}
	a.current, a.local, a.settled = a.Initial, a.Initial, a.fixed
	if !a.fixed {
		a.load(readInterfaces())
	}
	config.Mux.Handle(protocol, a.serve)
	return a, nil
}

// load adopts the stored choice if it was made for this host and port.
func (a *Address) load(host interfaces) {
	if err := durable.ReadJSON(a.config.Path, choiceVersion, &a.stored); err != nil {
		a.config.Logger.Warn("ignoring the stored address of this node", "error", err)
		return
	}
	stored, local := a.stored, host.has(a.stored.Address)
	at, _ := netip.ParseAddrPort(stored.Address) // a name gives the zero value
	if host.temporary(stored.Address) || !stored.Settled && at.Addr().Is6() && !local {
		return // older versions store temporary addresses, which a reboot removes
	}
	switch {
	case stored.Initial == a.Initial && (stored.Host == a.Host || stored.Address == a.Initial):
		a.current, a.settled = stored.Address, stored.Settled
	case local && int(at.Port()) == a.config.Mux.Addr().Port:
		a.current = stored.Address // provisionally, because the name may have been unknown during a DNS outage
	}
}

// Current returns the address as "host:port".
func (a *Address) Current() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

// Local returns the address at which the node dials itself. NAT may not lead back, so it is the initial address for as
// long as the host has that.
func (a *Address) Local() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.local
}

// settledAddress returns the current address, or "" if it is provisional.
func (a *Address) settledAddress() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.settled {
		return ""
	}
	return a.current
}

// Choose chooses the address of a node that is about to join through the given peers. Call it before Maintain.
func (a *Address) Choose(ctx context.Context, peers []string) {
	if a.fixed {
		return
	}
	a.mu.Lock()
	a.settled = false // an earlier attempt may have used other peers
	a.mu.Unlock()
	a.choose(ctx, func(candidates []string) []response {
		responses := a.askAll(ctx, peers[:min(len(peers), maxAsked)], candidates)
		for i := range responses {
			responses[i].guide = true
		}
		return responses
	})
}

// options returns the addresses that this node knows for itself now.
func (a *Address) options(ctx context.Context) options {
	o := options{interfaces: readInterfaces(), initial: a.Initial}
	if isName(a.Initial) {
		found, _ := lookUp(ctx, a.config.Resolver, a.Initial) // after a failure, the name gets no preference
		for _, at := range found {
			o.named = append(o.named, at.String())
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	o.current, o.dialed = a.current, a.dialed
	return o
}

// choose asks the peers which candidates they reach, and moves to the best one. It reports whether they reach any.
//
// Unless all reach the preferred address, a second round follows. It tries the candidates that the first round has
// revealed, and keeps a single failed connection from causing a move.
func (a *Address) choose(ctx context.Context, ask func(candidates []string) []response) bool {
	o, settled := a.options(ctx), a.settledAddress() != ""
	candidates := []string{o.current}
	if !settled {
		candidates = o.rank(true, nil)
	}
	for round := 1; ; round++ {
		responses := ask(candidates)
		guided := slices.ContainsFunc(responses, isGuide)
		candidates = o.rank(settled || a.chosen && !guided, responses)
		best, peers := mostReached(candidates, responses)
		switch {
		case len(responses) == 0, ctx.Err() != nil, round == 2 && peers == 0:
			return false
		case round == 2, peers == len(responses) && best == candidates[0]:
			a.adopt(best, settled || guided, o)
			return true
		}
	}
}

// adopt stores and advertises a choice.
func (a *Address) adopt(address string, settled bool, o options) {
	local := a.Initial
	if o.has(address) && !o.has(local) && !slices.ContainsFunc(o.named, o.has) {
		local = address
	}
	a.mu.Lock()
	a.current, a.local, a.settled, a.chosen = address, local, settled, true
	a.mu.Unlock()
	if next := (choice{choiceVersion, address, a.Initial, a.Host, settled}); next != a.stored {
		a.stored = next
		if err := durable.WriteJSON(a.config.Path, next, 0o600); err != nil {
			a.config.Logger.Warn("cannot store this node's address, so it will choose again after a restart", "error", err)
		}
	}
	if address != o.current {
		a.config.Logger.Info("advertising the address at which the other nodes reach this node; --advertise overrides it",
			"address", address, "was", o.current)
		a.moved.Notify()
		a.config.Changed.Notify()
	}
}
