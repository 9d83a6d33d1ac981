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

// headStart is how long the address that a node is called by is tried before the others at which it
// was: a name server that is dead may take many seconds to say nothing.
const headStart = 300 * time.Millisecond

// whereabouts are the places at which nodes have answered, or from which they have called. A name
// may not resolve any more, and nodes may have got each other's addresses. It is safe for
// concurrent use.
type whereabouts struct {
	path string // of the file that keeps them over a restart; empty: none does

	mu    sync.Mutex
	calls map[string]string // by ID: IP:PORT at which it has answered last; guarded by mu
	hosts map[string]string // by ID: IP from which it has called last; guarded by mu
}

// placesVersion is that of the file.
const placesVersion = 1

// placesFile is what the file holds, as JSON.
type placesFile struct {
	Version int               `json:"version"`
	Calls   map[string]string `json:"calls"`
	Hosts   map[string]string `json:"hosts"`
}

// recall reads the file. It holds hints only, so that one that can't be read is as good as none.
func recall(path string) *whereabouts {
	w := &whereabouts{path: path, calls: map[string]string{}, hosts: map[string]string{}}
	var f placesFile
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &f) == nil && f.Version == placesVersion {
		maps.Copy(w.calls, f.Calls)
		maps.Copy(w.hosts, f.Hosts)
	}
	return w
}

// keepLocked writes the file. It need not be durable, and a full disk costs no connection.
func (w *whereabouts) keepLocked() {
	if w.path == "" {
		return
	}
	text, err := json.Marshal(placesFile{Version: placesVersion, Calls: w.calls, Hosts: w.hosts})
	if err == nil && os.WriteFile(w.path+".tmp", text, 0o600) == nil {
		_ = os.Rename(w.path+".tmp", w.path)
	}
}

// note takes a connection in whose other end is known.
func (w *whereabouts) note(c *Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, known := c.tcp.RemoteAddr().String(), w.calls
	if !c.dialled {
		at, _, _ = net.SplitHostPort(at) // it has one
		known = w.hosts
	}
	if known[c.peer] != at {
		known[c.peer] = at
		w.keepLocked()
	}
}

// of returns where else than at an address a node may be.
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

// elsewhereWait bounds how long a node is waited for at a place where it was.
const elsewhereWait = 2 * time.Second

// reach connects to a node at its address, or wherever else it was. The error is that of the
// address.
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
	if late.Stop() { // nobody looks elsewhere yet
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

// elsewhere connects to a node at another place than its address; nil: it is at none.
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

// call connects to a node at one address, with each token that is accepted until one is taken.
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
