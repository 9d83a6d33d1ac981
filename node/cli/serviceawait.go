//go:build linux && cgo

package cli

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

// Timing of "lsnode setup --await".
const (
	serviceTimeout      = 90 * time.Second
	servicePollInterval = 500 * time.Millisecond
	archiveTimeout      = 20 * time.Second // Limit for archiving one database.
)

// await waits up to serviceTimeout until checkService succeeds, and prints its summary. It fails early if
// the systemd service is no longer active.
func (s *service) await() error {
	cfg, err := s.app.checkFile(serviceConfig, s.environment)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.app.ctx, serviceTimeout)
	defer cancel()
	for {
		summary, err := checkService(ctx, cfg.config)
		if err == nil {
			_, err = fmt.Fprintln(s.app.out, summary)
			return err
		}
		if !systemd.Active() {
			return fmt.Errorf("wait for this host's node: it has ended by itself: \"journalctl -u lsnode\" says why. "+
				"One that has left its cluster joins anew once %s is empty", cfg.config.DataDir)
		}
		select {
		case <-time.After(servicePollInterval):
			continue
		case <-ctx.Done():
		}
		log, _ := exec.Command("journalctl", "--unit=lsnode", "--lines=15", "--output=cat", "--no-pager").Output()
		return fmt.Errorf("wait for this host's node: it doesn't do all that %s says after %s: %w\nThe end of its log:\n%s",
			serviceConfig, serviceTimeout, err, bytes.TrimSpace(log))
	}
}

// checkService checks once that the node is ready and, on a primary with an archive, that its databases are
// archived. If the node should be running the application (--exec), each proxy's target must also accept
// connections. checkService returns a summary, or an error for the first check that fails.
func checkService(ctx context.Context, cfg node.Config) (summary string, err error) {
	client, err := api.LocalClient(cfg.DataDir)
	if err != nil {
		return "", err
	}
	summary, unmade, err := checkReady(ctx, client)
	if err != nil {
		return "", err
	}
	st, err := client.Status(ctx)
	if err != nil {
		return "", err
	}
	if err := checkArchived(ctx, client, st, unmade); err != nil {
		return "", err
	}
	for _, route := range cfg.Proxies {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", route.Target)
		switch {
		case err == nil:
			_ = conn.Close()
			summary += ", answers on " + route.Listen
		case cfg.Exec != "" && (st.Role == api.RolePrimary || cfg.ExecOn == node.ExecAlways && len(unmade) == 0):
			return "", fmt.Errorf("the application doesn't answer: %w", err)
		case cfg.Exec == "":
			summary += fmt.Sprintf("; %s answers once your application listens on %s", route.Listen, route.Target)
		}
	}
	return summary, nil
}

// checkArchived waits until each replicated database is archived, except those in unmade, which do not
// exist yet. It does nothing if there is no archive or the node is not primary, because only the primary
// writes to the archive.
//
// It asks the node to archive each database instead of relying on st.Archive, which may come from the
// previous primary and describe a different archive.
func checkArchived(ctx context.Context, client *api.Client, st api.Status, unmade []string) error {
	if st.Archive.State == api.ArchiveOff || st.Role != api.RolePrimary {
		return nil
	}
	for _, db := range st.Databases {
		if slices.Contains(unmade, db.Name) || !db.State.Replicated() {
			continue
		}
		if _, err := client.SyncArchived(ctx, db.Name, archiveTimeout); err != nil {
			return fmt.Errorf("archive %s in %s: %w", db.Name, st.Archive.URL, err)
		}
	}
	return nil
}
