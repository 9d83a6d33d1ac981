package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// Options configures the demo.
type Options struct {
	Binary string    // path of the lsnode binary; required
	Out    io.Writer // receives the demo's output; required
	// Terminal is true if Out is a terminal. The demo then shows a live table instead of plain lines.
	Terminal bool
	Keep     bool // keep the files even after success
	// If Two is set, the demo uses two hosts instead of three, with the archive as the third voter.
	Two bool
	Dir string // directory to create for the files; if empty, a temporary one
}

// demoTimeout stops a demo that hangs. A run normally takes just under a minute, and longer on a busy
// machine.
const demoTimeout = 10 * time.Minute

// App runs one of the demo's applications, such as the bank writer, in the current process. The demo starts
// a child process for each application, and that process calls App. If the application fails, App returns
// an error and the details are on stderr.
func App(args []string) error {
	if status := app.Main(args, os.Stdout, os.Stderr); status != 0 {
		return fmt.Errorf("application exited with status %d", status)
	}
	return nil
}

// Run runs the demo and returns once all its processes have exited. It returns an error if a step or check
// fails, or if the demo is interrupted or times out. The files are kept after an error or if o.Keep is set.
func Run(ctx context.Context, o Options) (err error) {
	ctx, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "lsnode-demo-"); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
	} else if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return fmt.Errorf("create demo directory: %w", err)
	}
	archive := filepath.Join(o.Dir, "archive")
	if err := os.Mkdir(archive, 0o755); err != nil {
		return fmt.Errorf("create archive directory: %w", err)
	}
	size, args := 3, []string{"--archive", "file://" + archive}
	if o.Two {
		size, args = 2, append(args, "--archive-votes")
	}
	cluster, err := testcluster.New(testcluster.Options{
		Binary: o.Binary, Dir: o.Dir, Apps: app.Launcher{Path: o.Binary, Args: []string{"demo-app"}}, Size: size, Args: args,
	})
	if err != nil {
		return err
	}
	s := &scenario{two: o.Two, archive: archive, Cluster: cluster, screen: newScreen(o.Out, o.Terminal),
		writers: map[string]*app.Child{}, readers: map[string]*app.Child{}}
	err = s.run(ctx)
	err = errors.Join(err, s.shutdown())
	switch {
	case err != nil && errors.Is(ctx.Err(), context.Canceled):
		s.screen.logf("Interrupted. Logs and databases are in %s", o.Dir)
		err = errors.New("the demo was interrupted")
	case err != nil:
		s.screen.logf("FAILED. Logs and databases are in %s", o.Dir)
	case o.Keep:
		s.screen.logf("Files are kept in %s", o.Dir)
	default:
		err = os.RemoveAll(o.Dir)
	}
	return err
}
