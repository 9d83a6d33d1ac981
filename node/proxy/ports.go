package proxy

import (
	"errors"
	"math"
	"net"
	"strconv"
	"strings"
)

var errNotConsecutive = errors.New("the target's two ports must be consecutive, as in 127.0.0.1:3000-3001")

// cutSecondPort splits a target that ends in ":PORT-PORT" into one with the first port, and the second port. Any other
// target is returned unchanged. A service's name, such as http-alt, can contain a hyphen too.
func cutSecondPort(target string) (first, secondPort string) {
	colon := strings.LastIndexByte(target, ':')
	port, second, ok := strings.Cut(target[colon+1:], "-")
	if _, err := strconv.Atoi(port); err != nil || !ok || second == "" {
		return target, ""
	}
	return target[:colon+1] + port, strings.TrimSuffix(second, "/")
}

// validateAlternate returns an error unless Alternate is empty, or Target with the next port.
func (r Route) validateAlternate() error {
	if r.Alternate == "" {
		return nil
	}
	host, port, _ := net.SplitHostPort(r.Target) // Validate has checked it
	n, err := strconv.Atoi(port)
	if err != nil || n == math.MaxUint16 || r.Alternate != net.JoinHostPort(host, strconv.Itoa(n+1)) {
		return errNotConsecutive
	}
	return nil
}

// String returns the route as [ParseRoute] accepts it.
func (r Route) String() string {
	if _, port, err := net.SplitHostPort(r.Alternate); err == nil {
		return r.Listen + "=" + r.Target + "-" + port
	}
	return r.Listen + "=" + r.Target
}
