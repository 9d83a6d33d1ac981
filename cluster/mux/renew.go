package mux

import "slices"

// Outdated counts, by protocol, the open connections that this node dialed with a cluster token other than its
// current one. Such connections remain after a token rotation. Outdated does not close them.
func (m *Mux) Outdated() map[string]int {
	counts := map[string]int{}
	for _, c := range m.outdated() {
		counts[c.protocol]++
	}
	return counts
}

// CloseOutdated closes the connections of the given protocols that this node dialed with a token other than
// its current one.
func (m *Mux) CloseOutdated(protocols ...string) {
	for _, c := range m.outdated() {
		if slices.Contains(protocols, c.protocol) {
			_ = c.Close() // The code that uses the connection will redial with the current token.
		}
	}
}

// CloseUnaccepted closes every incoming or outgoing connection whose cluster token is no longer in this node's
// keyring. It returns the number of closed connections. Handshakes in progress with such a token fail.
func (m *Mux) CloseUnaccepted() (closed int) {
	all := m.filterConns(func(c *Conn) bool { return !m.config.Keyring.Accepts(c.keyID) })
	for _, c := range all {
		// Ignore the error. The code that uses a connection must handle losing it at any time.
		_ = c.Close()
	}
	return len(all)
}

func (m *Mux) outdated() []*Conn {
	used := m.config.Keyring.KeyID()
	return m.filterConns(func(c *Conn) bool { return c.dialled && c.keyID != used })
}

// filterConns returns the open connections for which match returns true.
func (m *Mux) filterConns(match func(*Conn) bool) (all []*Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.conns {
		if match(c) {
			all = append(all, c)
		}
	}
	return all
}
