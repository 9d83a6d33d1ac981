//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
)

// Time limits for the checks that use the network.
const (
	peerProbeTimeout    = 5 * time.Second
	archiveProbeTimeout = 15 * time.Second
)

// checkConfig validates the text of a configuration file without installing the file or the token.
func (v view) checkConfig(text string) (cfg node.Config, command string, err error) {
	dir, err := os.MkdirTemp("", "lsnode-setup-")
	if err != nil {
		return cfg, "", err
	}
	defer os.RemoveAll(dir)
	config, token := filepath.Join(dir, "lsnode.yml"), filepath.Join(dir, "cluster.token")
	if text, err = systemd.Edit(text, []systemd.Setting{{Key: "token-file", Values: []string{token}}}); err != nil {
		return cfg, "", err
	}
	err = errors.Join(os.WriteFile(config, []byte(text), 0o600), os.WriteFile(token, []byte(v.token+"\n"), 0o600))
	if err != nil {
		return cfg, "", err
	}
	if cfg, command, err = v.cli.Check(config, v.settings.variables); err != nil {
		return cfg, "", errors.New(strings.NewReplacer(config, ConfigFile, token, serviceToken).Replace(err.Error()))
	}
	return cfg, command, nil
}

// checkToken returns an error if a member is given another token than its cluster's.
func (v view) checkToken() error {
	if v.installed.member && v.request.Token != "" && v.request.Token != v.installed.token {
		return fmt.Errorf("this host belongs to a cluster with a different token; "+
			"to move it to this cluster, run \"lsnode leave\" and delete %s", v.dataDir())
	}
	return nil
}

// checkAbsolute rejects relative database and application paths, because the service would resolve them
// against a different directory than the caller does.
func checkAbsolute(given []systemd.Setting) error {
	for _, one := range given {
		if !traits.Has(one.Key, traits.Path) {
			continue
		}
		for _, value := range one.Values {
			_, named, _ := strings.Cut(value, "=")
			if value != "" && !filepath.IsAbs(value) && !(one.Key == "db" && filepath.IsAbs(named)) {
				return fmt.Errorf("--%s %s is not an absolute path; specify the full path on the host", one.Key, value)
			}
		}
	}
	return nil
}

// checkExistingFiles returns an error if this host is about to join a cluster that would refuse its database files.
func (v view) checkExistingFiles(ctx context.Context, cfg node.Config) error {
	if v.installed.member || cfg.Replace || cfg.Witness {
		return nil
	}
	var errs []error
	for _, db := range cfg.Databases {
		errs = append(errs, replication.CheckFileBeforeJoin(ctx, v.token, cfg.Peers, db))
	}
	return errors.Join(errs...)
}

// checkApplication finds mistakes that would prevent the application from starting.
func (p servicePlan) checkApplication() error {
	cfg, account := p.config, p.account
	if !cfg.HasApplication() {
		return nil
	}
	for flag, command := range map[string]string{"--exec": cfg.Exec, "--exec-primary": cfg.ExecPrimary} {
		if out, err := exec.Command("sh", "-n", "-c", command).CombinedOutput(); err != nil {
			return fmt.Errorf("%s is not a valid shell command: %s", flag, strings.TrimSpace(string(out)))
		}
	}
	if cfg.ExecDir == "" {
		return nil
	}
	if !account.CanAccess("-x", cfg.ExecDir) {
		return fmt.Errorf("user %s cannot access --exec-dir %s", account.Name, cfg.ExecDir)
	}
	return p.checkVisible("--exec-dir", cfg.ExecDir)
}

// checkFamilies returns an error if the operator's drop-ins would keep the node from listening.
func (p servicePlan) checkFamilies() error {
	if d, denied := p.needs.DropIns.DeniesInternet(p.needs.Choice == systemd.SandboxLifted); denied {
		return fmt.Errorf("with %s, the service could use neither IPv4 nor IPv6; add the line %s=%s after it, in %s",
			d, d.Key, systemd.UnitFamilies, filepath.Join(serviceDropIns, d.File))
	}
	return nil
}

// checkVisible returns an error if the service would not see the same directory at dir as the caller does.
// That is the case for a relative path, and under /tmp and /var/tmp if the service has private copies of them.
func (p servicePlan) checkVisible(flag, dir string) error {
	if !filepath.IsAbs(dir) || strings.ContainsAny(dir, "\r\n") {
		return fmt.Errorf("%s %q is not an absolute path", flag, dir)
	}
	for _, private := range []string{"/tmp/", "/var/tmp/"} {
		if p.needs.PrivateTmp() && strings.HasPrefix(filepath.Clean(dir)+"/", private) {
			return fmt.Errorf("%s %s: the service has its own private %s; choose another directory", flag, dir, private)
		}
	}
	return nil
}

// checkPeers returns an error for each peer that this host cannot reach. It skips self and the "dns:" and
// "srv:" entries. A refused connection counts as reachable, because the peer's node may not be installed yet.
func checkPeers(ctx context.Context, self string, peers []string) error {
	errs := make([]error, len(peers))
	var probes sync.WaitGroup
	for i, peer := range peers {
		if peer == self || strings.HasPrefix(peer, "dns:") || strings.HasPrefix(peer, "srv:") {
			continue
		}
		probes.Go(func() { errs[i] = checkPeer(ctx, peer) })
	}
	probes.Wait()
	return errors.Join(errs...)
}

func checkPeer(ctx context.Context, peer string) error {
	const hint = "pass HOST=ADDRESS to hosts.sh to replicate over another address"
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	host, port, err := net.SplitHostPort(peer)
	if err != nil {
		return err
	}
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return fmt.Errorf("cannot resolve peer %s on this host; %s", host, hint)
	}
	if ips[0].IsLoopback() {
		return fmt.Errorf("peer %s is a loopback address on this host; %s", host, hint)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", peer)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	return fmt.Errorf("cannot reach peer %s: %w; open port %s (TCP and UDP) between the hosts, or %s", peer, err, port, hint)
}

// checkSameCluster returns an error if this host is a member, and one of the peers belongs to another cluster.
func (v view) checkSameCluster(ctx context.Context, p servicePlan) error {
	peers := v.request.Peers
	if !v.installed.member || len(peers) == 0 {
		return nil
	}
	clusters, otherToken := replication.PeerClusters(ctx, v.token, peers)
	foreign := slices.DeleteFunc(slices.Sorted(maps.Keys(clusters)), func(peer string) bool { return clusters[peer] == v.installed.cluster })
	// In a list of this cluster's hosts, a peer with another token may be a new host whose token is about to be corrected.
	if len(clusters) == 0 {
		foreign = otherToken
	}
	switch {
	case len(foreign) > 0:
		return fmt.Errorf("this host belongs to cluster %s, but peer %s belongs to another cluster; correct --peers, or give up "+
			"one of the clusters: on its hosts, run \"systemctl stop lsnode\", stop the application, move %s away, and repeat the setup "+
			"with the other cluster's token and --replace, which renames their database files", v.installed.cluster, foreign[0], v.dataDir())
	case len(otherToken) > 0:
		v.cli.Messagef("warning: peer %s has another token than this host's cluster\n", otherToken[0])
	case len(clusters) == 0 && slices.Contains(p.stored, "peers"):
		v.cli.Messagef("warning: no peer responds as a member; this host stays in its cluster %s\n", v.installed.cluster)
	}
	return nil
}

// checkPlan checks that the node could run on this host with the planned configuration.
func (v view) checkPlan(p servicePlan) error {
	errs := []error{v.checkPorts(p.config), p.checkApplication(), p.checkFamilies(), p.checkKeysVisible(v.usedKeyFiles())}
	for _, dir := range v.writable {
		errs = append(errs, p.checkVisible("--writable", dir))
	}
	for _, db := range p.config.Databases {
		errs = append(errs, p.account.CheckWritable(db.Path))
	}
	for i, dir := range p.dirs {
		if slices.Index(p.dirs, dir) < i { // several databases can share a directory
			continue
		}
		errs = append(errs, p.account.CheckDir(dir))
		if err := p.checkVisible("directory", dir); err != nil && !slices.Contains(v.writable, dir) {
			v.cli.Messagef("warning: %v\n", err)
		}
	}
	return errors.Join(errs...)
}
