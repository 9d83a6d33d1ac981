//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/optional/app/certs"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/config"
)

// The names for HTTPS belong to the cluster, so a host's own flags can be absent or outdated.

// httpsFlags returns --https and --https-acme from a source of settings.
func httpsFlags(get func(key string) []string) certs.Flags {
	return certs.Flags{Names: config.HTTPSNames(get("https")), Directory: strings.Join(get("https-acme"), "")}
}

// withClusterHTTPS returns the shared settings with the cluster's names and authority instead of this host's.
func (s *Service) withClusterHTTPS(shared sharedSettings) (sharedSettings, error) {
	cluster, err := certs.ClusterFlags(s.dataDir())
	if err != nil {
		s.cli.Messagef("warning: the cluster's names for HTTPS are unknown: %v; export on another member\n", err)
	}
	if cluster.IsZero() {
		return shared, nil
	}
	keys := []string{"https", "https-acme"}
	edits := removals(keys)
	if !cluster.IsOff() {
		edits = []systemd.Setting{listSetting("https", cluster.Names),
			{Key: "https-acme", Values: []string{cluster.Directory}, Remove: cluster.Directory == certs.DefaultDirectory}}
	}
	shared.Environment = s.cli.withoutSettings(shared.Environment, keys)
	shared.Config, err = systemd.Edit(shared.Config, edits)
	return shared, err
}

// clusterHTTPS returns the cluster's names and authority, or zero if this host knows none.
func (v view) clusterHTTPS() certs.Flags {
	if !v.installed.member {
		return certs.Flags{}
	}
	cluster, _ := certs.ClusterFlags(v.dataDir()) // the node reports and replaces an unreadable file
	return cluster
}

// requestedHTTPS returns the passed flags that will change the cluster's values.
func (v view) requestedHTTPS(cluster certs.Flags) certs.Flags {
	passed := httpsFlags(v.passed.values)
	overridden := passed.Without(httpsFlags(v.settings.get)) // by a variable
	return passed.Without(overridden).Without(cluster)
}

// planHTTPS makes the node apply a passed flag that this host already has, but that another host has changed since.
func (v view) planHTTPS(p *servicePlan) {
	cluster := v.clusterHTTPS()
	requested := v.requestedHTTPS(cluster)
	if cluster.IsZero() || requested.IsZero() {
		return
	}
	path, text := certs.Reapply(v.dataDir(), httpsFlags(v.installed.settings.get), requested)
	p.otherFiles = append(p.otherFiles, systemd.File{Path: path, Text: text, Mode: 0o600, Owner: p.account})
	if !slices.Contains(p.changed, "https") && !slices.Contains(p.changed, "https-acme") {
		p.changed = append(p.changed, "https")
	}
}

// retryHTTPSOrder makes the cluster repeat a failed order, if the request passes the cluster's names again. That needs no restart.
func (v view) retryHTTPSOrder(p servicePlan) error {
	passed := httpsFlags(v.passed.values).Names
	cluster := v.clusterHTTPS()
	if len(passed) == 0 || !slices.Equal(passed, cluster.Names) || v.requestedHTTPS(cluster).Directory != "" {
		return nil
	}
	retry, failed := certs.PendingRetry(v.dataDir())
	if !failed {
		return nil
	}
	if retry.Path != "" {
		if err := (systemd.File{Path: retry.Path, Mode: 0o600, Owner: p.account}).Write(); err != nil {
			return fmt.Errorf("repeat the failed order for a certificate: %w", err)
		}
	}
	switch {
	case v.request.NodeOnly: // deploy/hosts.sh takes any output but "unchanged" for a restart
	case retry.Earliest.After(time.Now()):
		v.cli.Messagef("the last order for a certificate has failed, and the cluster must wait until %s to repeat it\n",
			retry.Earliest.UTC().Format(time.RFC3339))
	default:
		v.cli.Messagef("the last order for a certificate has failed, so the cluster retries now; \"lsnode health --cluster\" shows the result\n")
	}
	return nil
}

// reportHTTPSFiles warns if a new file of --https-cert lacks an intermediate certificate.
func (v view) reportHTTPSFiles(p servicePlan) {
	files := certificate.Files{Cert: v.settings.value("https-cert"), Key: v.settings.value("https-key"), Proxy: true}
	if !slices.Contains(p.changed, "https-cert") || files.Cert == "" {
		return
	}
	if err := certificate.Inspect(files); err != nil {
		v.notef("warning: %v", err)
	}
}

// reportHTTPSNames warns of each name that the request drops, and of names that it may not set.
func (v view) reportHTTPSNames() {
	cluster := v.clusterHTTPS()
	requested := v.requestedHTTPS(cluster)
	joinsRunningCluster := !v.installed.member && v.passed.joins() && !v.passed.has("bootstrap-expect")
	switch {
	case len(requested.Names) == 0:
	case joinsRunningCluster:
		v.cli.Messagef("warning: a joining host's --https does not replace the cluster's names; to change them, repeat it after the join\n")
	case cluster.IsOff():
	case requested.IsOff():
		for _, name := range cluster.Names {
			v.notef("warning: --https off ends HTTPS for %s on every host, and deletes its certificate", name)
		}
	default:
		whole := config.HTTPSNames(slices.Concat(cluster.Names, requested.Names))
		for _, name := range cluster.Names {
			if !slices.Contains(requested.Names, name) {
				v.notef("warning: --https gives the whole list, so every host stops serving %s with HTTPS; to keep it, pass%s",
					name, asFlags("https", whole...))
			}
		}
	}
}

// reportRemovedHTTPSFlags warns if the request removes a flag whose value the cluster keeps.
func (v view) reportRemovedHTTPSFlags() {
	cluster := v.clusterHTTPS()
	if cluster.IsZero() {
		return
	}
	removes := func(key string) bool {
		return v.passed.has(key) && len(v.passed.values(key)) == 0 && v.installed.settings.value(key) != ""
	}
	if removes("https") && !cluster.IsOff() {
		v.notef("warning: without --https, the cluster keeps serving %s; to end that, pass --https off", strings.Join(cluster.Names, ", "))
	}
	if removes("https-acme") && cluster.Directory != certs.DefaultDirectory {
		v.notef("warning: without --https-acme, the cluster keeps the authority %s; for Let's Encrypt, pass --https-acme %s",
			cluster.Directory, certs.DefaultDirectory)
	}
}

// checkHTTPSPort checks that the port for HTTPS is free, if the plan changes how this host serves it. The node waits for a taken
// port, so that is only a warning, unless the plan enables HTTPS for a proxy on port 80. A proxy on another port does not serve
// the cluster's certificate, which is a warning too.
func (v view) checkHTTPSPort(ctx context.Context, p servicePlan) error {
	enables := slices.Contains(p.changed, "https") || slices.Contains(p.changed, "https-cert")
	affected := enables || slices.Contains(p.changed, "proxy") || v.inherited
	if !affected || !v.willServeHTTPS(p.config) {
		return nil
	}
	plain := p.config.Proxies[0].Listen
	if !proxy.IsOnPort80(plain) && v.settings.value("https-cert") == "" {
		v.cli.Messagef("warning: this host does not serve the cluster's certificate while its proxy listens on %s; "+
			"to replace a web server, wait for the certificate, and then move the proxy to port 80\n", plain)
		return nil
	}
	var own listeners
	if v.installed.member && systemd.Active() {
		st, err := localStatus(ctx, v.dataDir())
		if err != nil {
			return nil // the node itself may have the port, and reports a conflict after its restart
		}
		if st.HTTPS != nil && st.HTTPS.Listen != "" {
			own = proxyListeners([]string{st.HTTPS.Listen})
		}
	}
	address := proxy.HTTPSAddress(plain)
	if !errors.Is(own.checkAvailable(address), syscall.EADDRINUSE) {
		return nil
	}
	if enables && proxy.IsOnPort80(plain) {
		return fmt.Errorf("%s is in use by another process (see \"ss -ltnp\"), so this host cannot serve HTTPS; disable that process", address)
	}
	v.cli.Messagef("warning: %s is in use by another process (see \"ss -ltnp\"); lsnode serves HTTPS there once you stop it\n", address)
	return nil
}

// willServeHTTPS reports whether the planned node has a proxy, and has or will get a certificate for it.
func (v view) willServeHTTPS(cfg node.Config) bool {
	cluster := v.clusterHTTPS()
	effective := cluster
	if requested := v.requestedHTTPS(cluster); len(requested.Names) > 0 {
		effective = requested
	} else if cluster.IsZero() {
		effective = httpsFlags(v.settings.get)
	}
	hasNames := len(effective.Names) > 0 && !effective.IsOff()
	return len(cfg.Proxies) > 0 && (hasNames || v.settings.value("https-cert") != "")
}
