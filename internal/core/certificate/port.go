package certificate

import "net"

// TakesHTTPSPort reports whether a proxy that listens on the given address occupies the port on which the first proxy would
// serve HTTPS. That is port 443 of the first proxy's host. Both addresses may be the same.
func TakesHTTPSPort(listen, first string) bool {
	host, port, _ := net.SplitHostPort(listen) // an invalid address has no port, and is reported elsewhere
	firstHost, _, _ := net.SplitHostPort(first)
	isAny := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	overlaps := host == firstHost || isAny(host) || isAny(firstHost)
	return port == "443" && overlaps
}
