package app

import (
	"crypto/tls"
	"net/http"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
)

// httpsProxy is the first proxy, which alone serves HTTPS, with the source of its certificates.
type httpsProxy struct {
	proxy        *proxy.Proxy
	certificates proxy.Certificates
}

// ownCertificate serves the files of --https-cert and --https-key instead of the cluster's certificates.
type ownCertificate struct {
	files   *certificate.Certificate
	cluster proxy.Certificates
}

// Certificate implements [proxy.Certificates].
func (c ownCertificate) Certificate(string) *tls.Certificate { return c.files.Current() }

// Changed implements [proxy.Certificates]. Invalid files never remove the certificate in use.
func (ownCertificate) Changed() <-chan struct{} { return nil }

// ServeChallenge implements [proxy.Certificates]. An authority may send the cluster's challenge to any host.
func (c ownCertificate) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	return c.cluster.ServeChallenge(w, r)
}

// challengesOnly withholds the cluster's certificates from a proxy behind a web server. That proxy would otherwise take port
// 443 while the web server restarts, keep it from starting, and serve visitors without its access rules.
type challengesOnly struct{ proxy.Certificates }

// Certificate implements [proxy.Certificates].
func (challengesOnly) Certificate(string) *tls.Certificate { return nil }

// isBehindWebServer reports whether this host's first proxy leaves port 443 to another program.
func (p *Proxies) isBehindWebServer() bool {
	c := p.Config
	return len(c.Proxies) > 0 && c.HTTPSCert == "" && !proxy.IsOnPort80(c.Proxies[0].Listen)
}

// proxyOnHTTPSPort returns the address of a proxy that occupies this host's port for HTTPS, or "". A host's own flags for HTTPS
// rule that out, but the cluster's names may come from another host.
func (p *Proxies) proxyOnHTTPSPort() string {
	for _, route := range p.Config.Proxies {
		if certificate.TakesHTTPSPort(route.Listen, p.Config.Proxies[0].Listen) {
			return route.Listen
		}
	}
	return ""
}

// newProxy returns a proxy with the given configuration, to which it adds the certificates if that is the first proxy.
func (p *Proxies) newProxy(cfg proxy.Config) (*proxy.Proxy, error) {
	if cfg.Number > 0 {
		return proxy.New(cfg), nil
	}
	cfg.Certificates = p.Site
	if p.isBehindWebServer() {
		cfg.Certificates = challengesOnly{p.Site}
	}
	if c := p.Config; c.HTTPSCert != "" {
		files, err := certificate.Open(certificate.Files{Cert: c.HTTPSCert, Key: c.HTTPSKey, Proxy: true}, nil, nil, p.Shared.Logger)
		if err != nil {
			return nil, err
		}
		cfg.Certificates = ownCertificate{files: files, cluster: p.Site}
	}
	first := proxy.New(cfg)
	p.https.Store(&httpsProxy{proxy: first, certificates: cfg.Certificates})
	return first, nil
}

// HTTPSPort returns the state of this host's port for HTTPS. It is the zero value if no proxy is open.
func (p *Proxies) HTTPSPort() proxy.PortState {
	first := p.https.Load()
	if first == nil {
		return proxy.PortState{}
	}
	state := first.proxy.HTTPSPort()
	state.Err = config.WithPortHint(state.Err)
	return state
}

// HTTPSCertificate returns the newest certificate that this host has for HTTPS, or nil.
func (p *Proxies) HTTPSCertificate() *tls.Certificate {
	if first := p.https.Load(); first != nil {
		return first.certificates.Certificate("")
	}
	return nil
}

// ReloadCertificate reads the files of --https-cert and --https-key again, if they are set. After an error the previous
// certificate stays in use.
func (p *Proxies) ReloadCertificate() error {
	if files := p.certificateFiles(); files != nil {
		return files.Reload()
	}
	return nil
}

// certificateFiles returns the certificate of --https-cert and --https-key, or nil if this host serves none.
func (p *Proxies) certificateFiles() *certificate.Certificate {
	if first := p.https.Load(); first != nil {
		if own, ok := first.certificates.(ownCertificate); ok {
			return own.files
		}
	}
	return nil
}
