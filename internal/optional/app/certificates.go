package app

import (
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/app/certs"
	"github.com/lsnode/lsnode/node/api"
)

// newSite returns the source of the cluster's certificates. A node without a proxy has one too, because it may become primary.
func newSite(r *role.Roles) *certs.Site {
	return certs.New(certs.Config{Cluster: r.Cluster, Flags: certs.FlagsOf(r.Config), DataDir: r.Config.DataDir, Logger: r.Shared.Logger,
		CaughtUp:  func() bool { return r.Cluster.Raft.CaughtUp() }, // Raft starts only once the node is a member
		IsPrimary: func() bool { return r.Current() == cluster.RolePrimary }})
}

// certificates records the findings about the cluster's certificates.
func (f *Findings) certificates(site *certs.Site) {
	for _, one := range site.Findings() {
		record := f.problem
		if one.Notice {
			record = f.notice
		}
		added := record(one.Remedy, "%s", one.Message)
		added.Code, added.Transient = api.CodeHTTPS, one.Transient
	}
}
