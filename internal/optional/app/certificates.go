package app

import (
	"cmp"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/app/certs"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/api"
)

// newSite returns the source of the cluster's certificates. A node without a proxy has one too, because it may become primary.
func newSite(r *role.Roles) *certs.Site {
	return certs.New(certs.Config{Cluster: r.Cluster, Flags: certs.FlagsOf(r.Config), DataDir: r.Config.DataDir, Logger: r.Shared.Logger,
		CaughtUp:  func() bool { return r.Cluster.Raft.CaughtUp() }, // Raft starts only once the node is a member
		TokenID:   func() string { return r.Cluster.Token().KeyID() },
		IsPrimary: func() bool { return r.Current() == cluster.RolePrimary }})
}

// HTTPSStatus returns the cluster's names and this host's certificates, or nil if there are none.
func (p *Proxies) HTTPSStatus(now time.Time) *api.HTTPS {
	status, file := p.Site.Status(now), p.ownCertificateStatus()
	if status == nil && file == nil {
		return nil
	}
	status = cmp.Or(status, new(api.HTTPS))
	status.File = file
	if port := p.HTTPSPort(); port.Open {
		status.Listen = port.Address
	}
	return status
}

// ownCertificateStatus returns the validity of the certificate of --https-cert, or nil if this host serves none.
func (p *Proxies) ownCertificateStatus() *api.Certificate {
	if p.Config.HTTPSCert == "" {
		return nil
	}
	cert := p.HTTPSCertificate()
	if cert == nil {
		return nil
	}
	return &api.Certificate{Name: p.Config.HTTPSCert, NotBefore: cert.Leaf.NotBefore, NotAfter: cert.Leaf.NotAfter}
}

// ownCertificateWarning limits how early an expiring --https-cert is a problem. A quarter of a year's lifetime would be too early.
const ownCertificateWarning = 14 * 24 * time.Hour

// httpsOnHost records a port for HTTPS that cannot be opened, and an expiring certificate file. The file may be nil.
func (f *Findings) httpsOnHost(port proxy.PortState, file *api.Certificate, now time.Time) {
	if port.Err != nil {
		f.problem(`if "ss -ltnp" shows another process on that port, stop it; lsnode then opens the port without a restart`,
			"%s cannot serve HTTPS on %s: %v", f.node, port.Address, port.Err).Code = api.CodeHTTPS
	}
	if file != nil && file.NotAfter.Sub(now) < min(file.NotAfter.Sub(file.NotBefore)/4, ownCertificateWarning) {
		f.problem("replace the files of --https-cert and --https-key; lsnode reloads them",
			"the certificate %s on %s is valid only until %s", file.Name, f.node, file.NotAfter.UTC().Format(time.RFC3339)).Code = api.CodeHTTPS
	}
}

// unusableFiles records a failed reload of --https-cert and --https-key. The argument may be nil.
func (f *Findings) unusableFiles(files *certificate.Certificate) {
	if files == nil {
		return
	}
	if err := files.Err(); err != nil {
		f.problem("correct the files before lsnode restarts there; it reloads them",
			"%s serves its previous certificate, and would not start with the current files: %v", f.node, err).Code = api.CodeHTTPS
	}
}

// certificates records the findings about the cluster's certificates.
func (f *Findings) certificates(p *Proxies) {
	taken := p.proxyOnHTTPSPort()
	switch {
	case taken != "" && p.Site.Status(time.Now()) != nil:
		f.problem("give --proxy the port for plain HTTP, such as 80; lsnode opens port 443 by itself",
			"%s cannot serve the cluster's --https, because its proxy on %s serves plain HTTP on port 443", f.node, taken).Code = api.CodeHTTPS
	case p.isBehindWebServer() && p.Site.Certificate("") != nil:
		f.notice("move the proxy to port 80, unless a web server in front of it serves HTTPS",
			"%s does not serve the cluster's certificate, because its proxy listens on %s instead of port 80",
			f.node, p.Config.Proxies[0].Listen).Code = api.CodeHTTPS
	}
	for _, one := range p.Site.Findings() {
		record := f.problem
		if one.Notice {
			record = f.notice
		}
		added := record(one.Remedy, "%s", one.Message)
		added.Code, added.Transient = api.CodeHTTPS, one.Transient
	}
}
