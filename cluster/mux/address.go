package mux

import (
	"fmt"
	"net"
	"strings"
)

// At returns the address of a specific node, "ID@host:port". If nodeID is empty it returns hostport, at
// which any node of the cluster may respond.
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
