package mux

import (
	"fmt"
	"net"
	"strings"
)

// At builds a dial address of the form "ID@host:port", which accepts only the node with that ID. If nodeID is
// empty, the result is a plain "host:port", which accepts whichever cluster member listens there.
func At(nodeID, hostport string) string {
	if nodeID == "" {
		return hostport
	}
	return nodeID + "@" + hostport
}

// SplitAddress splits "ID@host:port" into the node ID and "host:port". The ID is empty if the address has none.
// It is the inverse of [At].
func SplitAddress(address string) (nodeID, hostport string, err error) {
	hostport = address
	if id, rest, ok := strings.Cut(address, "@"); ok {
		nodeID, hostport = id, rest
	}
	if _, _, err := net.SplitHostPort(hostport); err != nil {
		return "", "", fmt.Errorf("parse node address %q: %w", address, err)
	}
	return nodeID, hostport, nil
}
