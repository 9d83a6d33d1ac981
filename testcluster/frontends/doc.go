// Package frontends tests the manual's configurations for nginx, Caddy and HAProxy: the headers and bodies that
// they pass on, and how nginx obtains and renews certificates from Pebble, Let's Encrypt's test server. It also
// compares a site behind lsnode with the same site behind plain nginx, under six application servers. Clusters with
// --https obtain their own certificates from Pebble.
//
// Each test runs in its own network namespace, whose loopback interface has the manual's addresses, so the
// configurations run almost unchanged and cannot reach any other machine. Package testcluster tests how the
// load balancers follow a failover.
package frontends
