package app

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// Standby tells the primary's proxy where to send reads while its own application is down. It returns a random
// other node whose application is running, or "". Read replicas may be far away, so they are the last resort.
func (r *router) Standby() string {
	var hosts, replicas []string
	for id, n := range r.Cluster.State().Nodes {
		member, _ := r.Cluster.Gossip(id)
		switch state, _ := parseAnnouncement(member.Application); {
		case state != api.ApplicationRunning || id == r.Cluster.Self() || !r.Cluster.Alive(id):
		case n.Nonvoter:
			replicas = append(replicas, id)
		default:
			hosts = append(hosts, id)
		}
	}
	if len(hosts) == 0 {
		hosts = replicas
	}
	if len(hosts) == 0 {
		return ""
	}
	return hosts[rand.N(len(hosts))]
}

// origin is how a client has successfully addressed the application.
type origin struct {
	host   string
	header http.Header // the X-Forwarded headers with the host and protocol
	rootAt time.Time   // when the request was made, if its path was "/"
}

// rootPreference is how long a request for "/" outranks other requests. Static files and the pages that load
// balancers poll often accept any host.
const rootPreference = 24 * time.Hour

// Sample receives some of the successful requests from the proxies, and records their origin for the health check.
func (r *router) Sample(proxy int, req *http.Request) {
	root := req.URL.Path == "/"
	if last := r.origin.Load(); proxy != 0 || !root && last != nil && time.Since(last.rootAt) < rootPreference {
		return
	}
	o := &origin{host: req.Host, header: http.Header{}}
	for _, name := range []string{"X-Forwarded-Host", "X-Forwarded-Proto"} {
		if value := req.Header.Get(name); value != "" {
			o.header.Set(name, value)
		}
	}
	if root {
		o.rootAt = time.Now()
	}
	r.origin.Store(o)
}
