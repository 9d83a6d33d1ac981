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
)

// headStart is how long a node's given address is tried before its cached addresses are tried in parallel.
// A lookup at a dead DNS server can take many seconds to fail.
const headStart = 300 * time.Millisecond

// addressCache records the addresses at which nodes were reached and from which they connected. It helps
// when a host name no longer resolves or nodes have swapped addresses. It is safe for concurrent use.
type whereabouts struct {
	path string // file that persists the cache; empty for none

	mu    sync.Mutex
	calls map[string]string // by node ID: the IP:port last dialed successfully; guarded by mu
	hosts map[string]string // by node ID: the IP it last connected from; guarded by mu
}

// addressFileVersion is the version of the cache file's format.
const placesVersion = 1

// addressFile is the JSON content of the cache file.
type placesFile struct {
	Version int               `json:"version"`
	Calls   map[string]string `json:"calls"`
	Hosts   map[string]string `json:"hosts"`
}

// loadAddressCache reads the cache file. The file only holds hints, so an unreadable one is treated as
// empty.
func recall(path string) *whereabouts {
	w := &whereabouts{path: path, calls: map[string]string{}, hosts: map[string]string{}}
	var f placesFile
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &f) == nil && f.Version == placesVersion {
		maps.Copy(w.calls, f.Calls)
		maps.Copy(w.hosts, f.Hosts)
	}
	return w
}

// saveLocked writes the cache file. It does not fsync and ignores errors, so that a full disk does not fail
// a connection.
func (w *whereabouts) keepLocked() {
	if w.path == "" {
		return
	}
	text, err := json.Marshal(placesFile{Version: placesVersion, Calls: w.calls, Hosts: w.hosts})
	if err == nil && os.WriteFile(w.path+".tmp", text, 0o600) == nil {
		_ = os.Rename(w.path+".tmp", w.path)
	}
}

// record caches the remote address of an authenticated connection.
func (w *whereabouts) note(c *Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, known := c.tcp.RemoteAddr().String(), w.calls
	if !c.dialled {
		at, _, _ = net.SplitHostPort(at) // a TCP address always has a port
		known = w.hosts
	}
	if known[c.peer] != at {
		known[c.peer] = at
		w.keepLocked()
	}
}

// alternatives returns the cached addresses of a node, other than hostport.
func (w *whereabouts) of(id, hostport string) (places []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	add := func(place string) {
		if place != hostport && !slices.Contains(places, place) {
			places = append(places, place)
		}
	}
	if place, ok := w.calls[id]; ok {
		add(place)
	}
	if host, ok := w.hosts[id]; ok {
		_, port, _ := net.SplitHostPort(hostport)
		add(net.JoinHostPort(host, port))
	}
	return places
}

// fallbackTimeout limits the connection attempt to each cached address.
const elsewhereWait = 2 * time.Second

// dialWithFallback connects to a node at hostport or at one of its cached addresses. If all attempts fail,
// it returns the error for hostport.
func (m *Mux) reach(ctx context.Context, id, hostport, alpn string) (*Conn, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	calling, enough := context.WithCancel(ctx)
	defer enough()
	found := make(chan *Conn, 1)
	late := time.AfterFunc(headStart, func() {
		conn := m.elsewhere(ctx, id, hostport, alpn)
		if conn != nil {
			enough()
		}
		found <- conn
	})
	conn, err := m.call(calling, id, hostport, alpn)
	if late.Stop() { // the fallback has not started yet
		if err != nil {
			conn = m.elsewhere(ctx, id, hostport, alpn)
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
func (m *Mux) elsewhere(ctx context.Context, id, hostport, alpn string) *Conn {
	for _, at := range m.places.of(id, hostport) {
		within, cancel := context.WithTimeout(ctx, elsewhereWait)
		conn, err := m.call(within, id, at, alpn)
		cancel()
		if err == nil {
			return conn
		}
	}
	return nil
}

// dialNode connects to a node at one address, trying each accepted token until the peer accepts one. If id
// is not empty, the peer must have that ID.
func (m *Mux) call(ctx context.Context, id, hostport, alpn string) (conn *Conn, err error) {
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
