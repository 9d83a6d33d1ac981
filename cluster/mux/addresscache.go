package mux

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
)

// headStart is the longest that Dial tries the given address alone, before it also tries the node's cached
// addresses. Waiting for the first attempt to fail could take many seconds if the DNS server is down.
const headStart = 300 * time.Millisecond

// detourHeadStart replaces headStart while a node has [Mux.Detours]. The given address still wins if it works.
const detourHeadStart = 20 * time.Millisecond

// addressCache records the addresses at which nodes were reached and from which they connected. It helps
// when a host name no longer resolves or nodes have swapped addresses. It is safe for concurrent use.
type addressCache struct {
	path string // file that persists the cache; empty for none

	mu       sync.Mutex
	outbound map[string]string // by node ID: the IP:port last dialed successfully; guarded by mu
	inbound  map[string]string // by node ID: the IP from which the node last connected; guarded by mu
	failed   map[string]bool   // by node ID: the last dial failed at all addresses; not saved; guarded by mu
	direct   map[target]bool   // the last dial succeeded at the given address; not saved; guarded by mu
}

// target is a node and the address that was given for it.
type target struct{ id, hostport string }

// addressFileVersion is the version of the cache file's format.
const addressFileVersion = 1

// addressFile is the JSON content of the cache file.
type addressFile struct {
	Version int               `json:"version"`
	Calls   map[string]string `json:"calls"`
	Hosts   map[string]string `json:"hosts"`
}

// loadAddressCache reads the cache file. The file only holds hints, so an unreadable one is treated as
// empty.
func loadAddressCache(path string) *addressCache {
	w := &addressCache{path: path, outbound: map[string]string{}, inbound: map[string]string{}, failed: map[string]bool{},
		direct: map[target]bool{}}
	var f addressFile
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &f) == nil && f.Version == addressFileVersion {
		maps.Copy(w.outbound, f.Calls)
		maps.Copy(w.inbound, f.Hosts)
	}
	return w
}

// saveLocked writes the cache file. It does not fsync and ignores errors, so that a full disk does not fail
// a connection.
func (w *addressCache) saveLocked() {
	if w.path == "" {
		return
	}
	text, err := json.Marshal(addressFile{Version: addressFileVersion, Calls: w.outbound, Hosts: w.inbound})
	if err == nil && atomicfile.Clean(w.path) == nil {
		_ = atomicfile.WriteFile(w.path, text, 0o600)
	}
}

// record caches the remote address of an authenticated connection.
func (w *addressCache) record(c *Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, known := c.tcp.RemoteAddr().String(), w.outbound
	if !c.dialled {
		at, _, _ = net.SplitHostPort(at) // ignore the error: a TCP address always has a port
		known = w.inbound
	}
	if known[c.peer] != at {
		known[c.peer] = at
		w.saveLocked()
	}
}

// recordDial records the outcome of dialing a node.
func (w *addressCache) recordDial(id string, failed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failed[id] = failed
}

// DialFailed reports whether the latest [Mux.Dial] of a node, for any protocol, failed or was canceled.
func (m *Mux) DialFailed(nodeID string) bool {
	m.addresses.mu.Lock()
	defer m.addresses.mu.Unlock()
	return m.addresses.failed[nodeID]
}

// alternatives returns the cached addresses of a node, other than hostport.
func (w *addressCache) alternatives(id, hostport string) (addresses []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	add := func(address string) {
		if address != hostport && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if address, ok := w.outbound[id]; ok {
		add(address)
	}
	if host, ok := w.inbound[id]; ok {
		_, port, _ := net.SplitHostPort(hostport)
		add(net.JoinHostPort(host, port))
	}
	return addresses
}

// Detours returns the cached addresses of a node that this node should use besides hostport, also for UDP packets. There
// are none unless [Config.Outside] is true, and none if the last dial reached the node at hostport.
func (m *Mux) Detours(nodeID, hostport string) []string {
	m.addresses.mu.Lock()
	direct := m.addresses.direct[target{nodeID, hostport}]
	m.addresses.mu.Unlock()
	if direct || m.config.Outside == nil || !m.config.Outside() {
		return nil
	}
	return m.addresses.alternatives(nodeID, hostport)
}

// fallbackTimeout limits the connection attempt to each cached address.
const fallbackTimeout = 2 * time.Second

// dialWithFallback connects to a node at hostport or at one of its cached addresses. If all attempts fail,
// it returns the error for hostport.
func (m *Mux) dialWithFallback(ctx context.Context, id, hostport, alpn string) (*Conn, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	directCtx, cancelDirect := context.WithCancel(ctx)
	defer cancelDirect()
	found := make(chan *Conn, 1)
	delay := headStart
	if len(m.Detours(id, hostport)) > 0 {
		delay = detourHeadStart
	}
	fallback := time.AfterFunc(delay, func() {
		conn := m.dialCached(ctx, id, hostport, alpn)
		if conn != nil {
			cancelDirect()
		}
		found <- conn
	})
	conn, err := m.dialNode(directCtx, id, hostport, alpn)
	m.addresses.mu.Lock()
	m.addresses.direct[target{id, hostport}] = err == nil
	m.addresses.mu.Unlock()
	// The fallback timer dials the cached addresses if dialing hostport takes too long. If the dial to hostport
	// failed before the timer fired, try the cached addresses now.
	if fallback.Stop() {
		if err != nil {
			conn = m.dialCached(ctx, id, hostport, alpn)
		}
	} else if err != nil {
		conn = <-found
	} else {
		stop()
		if other := <-found; other != nil {
			_ = other.Close()
		}
	}
	if conn != nil {
		return conn, nil
	}
	return nil, err
}

// dialCached tries a node's cached addresses other than hostport in turn. It returns nil if all fail.
func (m *Mux) dialCached(ctx context.Context, id, hostport, alpn string) *Conn {
	for _, at := range m.addresses.alternatives(id, hostport) {
		within, cancel := context.WithTimeout(ctx, fallbackTimeout)
		conn, err := m.dialNode(within, id, at, alpn)
		cancel()
		if err == nil {
			return conn
		}
	}
	return nil
}

// dialNode connects to a node at one address. It tries each token in this node's keyring until the peer
// accepts one. If id is not empty, the peer must have that ID.
func (m *Mux) dialNode(ctx context.Context, id, hostport, alpn string) (conn *Conn, err error) {
	for _, credentials := range m.config.Keyring.Credentials() {
		if conn, err = m.dial(ctx, hostport, credentials.ClientConfig(alpn)); !errors.Is(err, secure.ErrKeyID) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	if id != "" && conn.Peer() != id {
		_ = conn.Close()
		return nil, fmt.Errorf("%w: %s", ErrWrongNode, conn.Peer())
	}
	return conn, nil
}

// Forget removes the cached addresses of the nodes for which former returns true.
func (m *Mux) Forget(former func(nodeID string) bool) {
	w := m.addresses
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.failed, func(id string, _ bool) bool { return former(id) })
	maps.DeleteFunc(w.direct, func(t target, _ bool) bool { return former(t.id) })
	before := len(w.outbound) + len(w.inbound)
	for _, known := range []map[string]string{w.outbound, w.inbound} {
		maps.DeleteFunc(known, func(id, _ string) bool { return former(id) })
	}
	if len(w.outbound)+len(w.inbound) < before {
		w.saveLocked()
	}
}
