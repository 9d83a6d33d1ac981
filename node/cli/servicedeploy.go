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

// runningNode returns the name of the local node if it can restart its application, and otherwise "".
func (s *service) runningNode(dataDir string) string {
	ctx, cancel := context.WithTimeout(s.app.ctx, 10*time.Second)
	defer cancel()
	client, err := api.LocalClient(dataDir)
	if err != nil {
		return ""
	}
	if st, err := client.Status(ctx); err == nil && st.Primary != "" && st.Application != nil {
		return st.Node
	}
	return ""
}

// deploy installs a configuration file that differs only in [config.ApplicationSettings], and restarts the application
// of the local node, whose name is given. If the application does not become healthy, deploy restores the
// previous file and restarts the application again.
//
// servicePrevious exists until one of the restarts has finished, so that the next run of setup completes an
// interrupted deploy although the configuration file is already up to date.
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

// retryAdvice matches the part of a restart error that no longer holds once the previous application is back.
var retryAdvice = regexp.MustCompile(`; lsnode keeps retrying.*`)

// finishDeploy records that the application is running with the installed configuration file.
func finishDeploy() error {
	if err := os.Remove(servicePrevious); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
