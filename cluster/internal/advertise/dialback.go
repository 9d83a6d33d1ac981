package advertise

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

// protocol is the ALPN of a connection that carries one request and its response, as JSON. Unlike an RPC, it is always
// a new connection, so it shows what the network permits now.
const protocol = "lsnode-address/1"

const (
	connectTimeout  = 1500 * time.Millisecond // for a TCP handshake; allows for one lost packet
	dialBackTimeout = 4 * time.Second         // for a peer to try the addresses
	maxMessage      = 4 << 10                 // bytes of a request or response
	maxAsked        = 7                       // peers that a joining node asks
	maxAddresses    = 8                       // entries of a request that a peer tries
)

// request asks a peer to connect back. Without addresses, it only asks for the peer's process ID.
type request struct {
	Life      string   `json:"life,omitempty"`      // the ID of the sender's process
	Port      uint16   `json:"port,omitempty"`      // the port that it listens on
	Addresses []string `json:"addresses,omitempty"` // the addresses to try
	Dialed    string   `json:"dialed,omitempty"`    // the address at which it reached the peer
}

type response struct {
	Life    string   `json:"life"`              // the ID of the peer's process
	Source  string   `json:"source,omitempty"`  // the request's source address, with the sender's port
	Reached []string `json:"reached,omitempty"` // the addresses that led to the sender's process
	Settled string   `json:"settled,omitempty"` // the peer's own address, unless it is provisional

	node  string // the peer's node ID
	asked string // the address at which it was asked
	guide bool   // Source is on the network that this node should prefer
}

func isGuide(r response) bool { return r.guide }

// askAll sends a request to the peers concurrently, and returns the responses that arrive, in the order of the peers.
func (a *Address) askAll(ctx context.Context, peers, addresses []string) []response {
	ctx, cancel := context.WithTimeout(ctx, 2*dialBackTimeout)
	defer cancel()
	q := request{Life: a.config.Life, Port: uint16(a.config.Mux.Addr().Port), Addresses: addresses}
	responses := make([]response, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			r, err := a.ask(ctx, peer, q)
			if err != nil || r.Life == q.Life { // a list of peers may include this node
				a.config.Logger.Debug("ask a peer for this node's address", "peer", peer, "error", err)
				return
			}
			responses[i] = r
		})
	}
	wg.Wait()
	return slices.DeleteFunc(responses, func(r response) bool { return r.node == "" })
}

// ofVoters returns the first response of each voter, and marks the guides. A voter that was not asked at its entry in
// voters was asked as a configured peer.
func ofVoters(responses []response, voters []string) (kept []response) {
	for _, r := range responses {
		i := slices.IndexFunc(voters, func(v string) bool { return strings.HasPrefix(v, mux.At(r.node, "")) })
		if i >= 0 && !slices.ContainsFunc(kept, func(k response) bool { return k.node == r.node }) {
			r.guide = r.asked != voters[i] || r.asked == mux.At(r.node, r.Settled)
			kept = append(kept, r)
		}
	}
	return kept
}

// ask sends one request to the node at an address.
func (a *Address) ask(ctx context.Context, address string, q request) (r response, err error) {
	conn, err := a.config.Mux.Dial(mux.WithConnectTimeout(ctx, connectTimeout), address, protocol)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	r.node, r.asked = conn.Peer(), address
	remote := conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	q.Dialed = routable(remote.Addr(), remote.Port())
	if err := json.NewEncoder(conn).Encode(q); err != nil {
		return r, err
	}
	err = json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&r)
	return r, err
}

// serve handles one request.
func (a *Address) serve(conn *mux.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * dialBackTimeout)) // fails only if the connection is closed
	var q request
	if json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&q) != nil {
		return
	}
	r := response{Life: a.config.Life, Settled: a.settledAddress()}
	if len(q.Addresses) > 0 && q.Life != r.Life {
		a.mu.Lock()
		a.dialed = q.Dialed
		a.mu.Unlock()
		r.Source = routable(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr(), q.Port)
		r.Reached = a.dialBack(q.Life, append(dialable(q.Addresses), r.Source))
	}
	_ = json.NewEncoder(conn).Encode(r) // the sender retries
}

// dialable returns the first maxAddresses distinct entries of the form "host:port". With a node ID, a dial would also
// try that node's cached addresses, and record its failure as that of a link.
func dialable(addresses []string) (valid []string) {
	for _, address := range addresses {
		host, _, err := splitHostPort(address)
		if err == nil && host != "" && !strings.Contains(host, "@") && !slices.Contains(valid, address) {
			valid = append(valid, address)
		}
	}
	return valid[:min(len(valid), maxAddresses)]
}

// dialBack returns the addresses that lead to the process with the given ID. A node ID would not suffice, because the
// copy of a data directory has it too.
func (a *Address) dialBack(life string, addresses []string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), dialBackTimeout)
	defer cancel()
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if r, err := a.ask(ctx, address, request{}); err != nil || r.Life != life {
				addresses[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(addresses, func(address string) bool { return address == "" })
}

// routable returns "host:port", or "" for an IP address that means something else on another host.
func routable(ip netip.Addr, port uint16) string {
	if ip = ip.Unmap(); ip.IsLoopback() || ip.Zone() != "" {
		return ""
	}
	return netip.AddrPortFrom(ip, port).String()
}
