// Package advertise chooses the address at which other nodes reach this node.
//
// A configured address is final. Otherwise the node starts with a guess, the host's name or the address of its default
// route. That is often the wrong one of several networks, or hidden behind NAT, so the node asks its peers to connect
// back:
//
//	node ── "try these addresses" ──▶ peer ── dials each, and the source address of the request ──▶ node
//	     ◀── the addresses that led to this process ──
//
// A new node prefers the network that connects it to its peers. Later it moves only to an address that more peers
// reach. The choice is stored, because a restarted node may have no peer to ask.
//
// Safety does not depend on the choice, because every connection authenticates its peer.
package advertise

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/notify"
)

// Config holds the dependencies of an [Address].
type Config struct {
	Mux      *mux.Mux
	Given    string // the configured address; may be empty
	Path     string // the file that stores the choice
	Life     string // the ID of this process
	Resolver discover.Resolver
	// Changed is the member's notifier. It signals that the peers may have changed, and is signaled after a move.
	Changed *notify.Notifier
	Logger  *slog.Logger
}

// Address is this node's advertised address. It is safe for concurrent use.
type Address struct {
	// Initial is the configured or guessed address. The node dials itself there, because NAT may not lead back.
	Initial string
	// Host is the IP address of the host's default route.
	Host   netip.Addr
	config Config
	fixed  bool // the address is configured
	moved  notify.Notifier

	mu      sync.Mutex
	current string // guarded by mu
	dialed  string // the address at which a peer last reached this node; guarded by mu
	inUse   bool   // other members rely on current; guarded by mu
}

// choiceVersion is the version of the format of [choice].
const choiceVersion = 1

// choice is the content of the file. The guesses identify the host, because a data directory can move to another one.
type choice struct {
	Version int        `json:"version"`
	Address string     `json:"address"`
	Initial string     `json:"initial"`
	Host    netip.Addr `json:"host"`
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
	a.current = a.Initial
	if !a.fixed {
		a.current = cmp.Or(a.load(), a.Initial)
	}
	config.Mux.Handle(protocol, a.serve)
	return a, nil
}

// load returns the stored address, or "" if there is none for this host and port.
func (a *Address) load() string {
	var stored choice
	if err := durable.ReadJSON(a.config.Path, choiceVersion, &stored); err != nil {
		a.config.Logger.Warn("ignoring the stored address of this node", "error", err)
		return ""
	}
	at, _ := netip.ParseAddrPort(stored.Address) // a name gives the zero value, which is not local
	if stored.Initial == a.Initial && stored.Host == a.Host || isLocal(at.Addr()) && int(at.Port()) == a.config.Mux.Addr().Port {
		return stored.Address
	}
	return ""
}

// Current returns the address as "host:port".
func (a *Address) Current() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

// Choose asks the peers at which addresses they reach this node, and moves to the best one. The voters decide, and the
// read replicas break ties. It reports whether the matter is settled, which needs a peer that reaches this node. Older
// versions do not respond. Calls must not overlap.
func (a *Address) Choose(ctx context.Context, voters, replicas []string) bool {
	if a.fixed {
		return true
	}
	a.mu.Lock()
	current, dialed, inUse := a.current, a.dialed, a.inUse
	a.mu.Unlock()
	own := []string{current, a.Initial, dialed}
	asked, first := own, netip.AddrPort{} // first is where gossip would expect its packets
	if !inUse {
		if first, _ = Resolve(ctx, a.config.Resolver, current, first); first.IsValid() { // otherwise the name gets no preference
			asked = append(asked, first.String())
		}
	}
	responses := a.askAll(ctx, voters, replicas, asked)
	best := choose(own, inUse || a.namesSource(ctx, current, first, responses), responses)
	if best == "" || ctx.Err() != nil {
		return false
	}
	a.mu.Lock()
	a.current, a.inUse = best, true
	a.mu.Unlock()
	if best != current {
		a.config.Logger.Info("advertising the address at which the other nodes reach this node; --advertise overrides it",
			"address", best, "was", current)
		stored := choice{Version: choiceVersion, Address: best, Initial: a.Initial, Host: a.Host}
		if err := durable.WriteJSON(a.config.Path, stored, 0o600); err != nil {
			a.config.Logger.Warn("cannot store this node's address, so it will choose again after a restart", "error", err)
		}
		a.moved.Notify()
		a.config.Changed.Notify()
	}
	return true
}

// namesSource reports whether a request's source address is among the addresses of name, and that peer also reaches the
// first of them. The name is then the better choice, because it survives a renumbering.
func (a *Address) namesSource(ctx context.Context, name string, first netip.AddrPort, responses []response) bool {
	return slices.ContainsFunc(responses, func(r response) bool {
		source, err := netip.ParseAddrPort(r.Source)
		if err != nil || !slices.Contains(r.Reached, first.String()) {
			return false
		}
		at, _ := Resolve(ctx, a.config.Resolver, name, source) // a failure leaves it invalid
		return at == source
	})
}

// choose returns the address that the most peers reach, or "" if they reach none. The own addresses start with the
// current one, which wins a tie if keep is set. Otherwise the source address of a request wins.
func choose(own []string, keep bool, responses []response) (best string) {
	var sources []string
	score := map[string]int{}
	for _, r := range responses {
		sources = append(sources, r.Source)
		for _, address := range r.Reached {
			score[address] += r.weight
		}
	}
	order := slices.Concat(sources, own)
	if keep {
		order = slices.Insert(order, 0, own[0])
	}
	for _, address := range order {
		if score[address] > score[best] {
			best = address
		}
	}
	return best
}

// recheckInterval is how often a settled choice is checked, because an address can expire or a firewall can change.
const recheckInterval = 5 * time.Minute

// Maintain calls Choose at the start, whenever the peers change, and periodically, until ctx is done.
func (a *Address) Maintain(ctx context.Context, peers func() (voters, replicas []string)) {
	if a.fixed {
		return
	}
	voters, replicas := peers()
	a.mu.Lock()
	a.inUse = a.inUse || len(voters)+len(replicas) > 0
	a.mu.Unlock()
	retry := backoff.Backoff{Min: time.Second, Max: 15 * time.Second}
	for ctx.Err() == nil {
		pause := recheckInterval
		if len(voters)+len(replicas) == 0 || a.Choose(ctx, voters, replicas) {
			retry.Reset()
		} else {
			pause = retry.Next()
		}
		waiting, cancel := context.WithTimeout(ctx, pause)
		for asked := slices.Concat(voters, replicas); ; {
			changed := a.config.Changed.Next()
			voters, replicas = peers()
			if !slices.Equal(asked, slices.Concat(voters, replicas)) || !backoff.Until(waiting, changed) {
				break
			}
		}
		cancel()
	}
}
