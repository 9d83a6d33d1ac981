//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

// deployTimeout is how long a restarted application may take to become healthy, including its migrations.
const deployTimeout = 15 * time.Minute

// runningNode returns the name of the local node if that node can restart its application: it responds, knows
// a primary and runs an application. Otherwise it returns "".
func (s *service) runningNode(dataDir string) string {
	ctx, cancel := context.WithTimeout(s.app.ctx, 10*time.Second)
	defer cancel()
	client, err := api.LocalClient(dataDir)
	if err != nil {
		return ""
	}
	if st, err := client.Status(ctx); err == nil && st.Primary != "" && (st.Application != nil || st.JobWorker != nil) {
		return st.Node
	}
	return ""
}

// deploy installs a new configuration file and restarts the application on the local node. The new file must
// differ from the old one only in [config.ApplicationSettings]. If the application does not become healthy,
// deploy restores the old file and restarts the application again.
//
// A backup of the old file stays on disk until the application is healthy. If the deploy is interrupted, the
// backup tells the next "lsnode setup" to deploy again, even though the configuration file looks up to date.
func (s *service) deploy(next systemd.File, dataDir, name string) error {
	restart := func() error {
		local := &localFlags{DataDir: dataDir}
		client, err := local.adminClient()
		if err != nil {
			return err
		}
		return s.app.restartApp(local, client, api.RestartApp{Node: name, Timeout: deployTimeout}, func(api.RestartStep) {})
	}
	previous := systemd.File{Path: servicePrevious, Text: s.previous, Mode: next.Mode}
	if s.previous == "" {
		previous.Text = s.text
		if err := previous.Write(); err != nil {
			return err
		}
	}
	if err := next.Write(); err != nil {
		return err
	}
	failure := restart()
	if failure == nil {
		return finishDeploy()
	}
	previous.Path = next.Path
	err := previous.Write()
	if err == nil {
		err = restart()
	}
	if err != nil {
		return fmt.Errorf("%w\nRestoring the previous application failed too: %w\n"+
			"Check \"lsnode status\" on this host, then deploy again", failure, err)
	}
	return errors.Join(fmt.Errorf("%s\nRestored the previous application on this host. The database was not rolled back",
		retryAdvice.ReplaceAllString(failure.Error(), "")), finishDeploy())
}

// retryAdvice matches the "lsnode keeps retrying" part of a restart error. deploy removes that part, because
// it is no longer true once the previous application is restored.
var retryAdvice = regexp.MustCompile(`; lsnode keeps retrying.*`)

// finishDeploy marks a deploy as complete by removing the saved copy of the previous configuration file.
func finishDeploy() error {
	if err := os.Remove(servicePrevious); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
