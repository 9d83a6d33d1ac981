package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// build returns the path of an external binary, such as Litestream. If the user specified a binary on the
// command line, build returns its absolute path. Otherwise it compiles the package pkg in the module's
// directory, and reuses the binary for later calls.
func (b *bench) build(ctx context.Context, given, module, pkg string) (string, error) {
	if given != "" {
		return filepath.Abs(given)
	}
	if path := b.built[pkg]; path != "" {
		return path, nil
	}
	path := filepath.Join(b.dir, filepath.Base(pkg))
	logf("%s: building %s, which takes a few minutes the first time", b.part, pkg)
	cmd := exec.CommandContext(ctx, "go", "build", "-o", path, pkg)
	cmd.Dir = module
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", pkg, err, out)
	}
	b.built[pkg] = path
	return path, nil
}

func (b *bench) litestream(ctx context.Context) (string, error) {
	path, err := b.build(ctx, b.settings.Litestream, "tools/litestream",
		"github.com/benbjohnson/litestream/cmd/litestream")
	if err != nil {
		return "", err
	}
	if _, ok := b.report.Machine.Versions["litestream"]; !ok {
		out, err := exec.CommandContext(ctx, path, "version").Output()
		if err != nil {
			return "", fmt.Errorf("ask for Litestream's version: %w", err)
		}
		b.report.Machine.Versions["litestream"] = strings.TrimSpace(string(out))
	}
	return path, nil
}

// server is a background process that runs until it is stopped.
type server struct {
	cmd *exec.Cmd
	log string
}

// serve starts argv in the background. The output goes to the file <name>.log in the directory of the
// running benchmark.
func (b *bench) serve(name string, env []string, argv ...string) (*server, error) {
	if err := os.MkdirAll(b.partPath(""), 0o755); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	s := &server{cmd: exec.Command(argv[0], argv[1:]...), log: b.partPath(name + ".log")}
	out, err := os.Create(s.log)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	defer out.Close() // The child process has its own copy of the descriptor.
	s.cmd.Stdout, s.cmd.Stderr = out, out
	s.cmd.Env = append(os.Environ(), env...)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return s, nil
}

// stop kills the process and waits for it to exit.
func (s *server) stop() {
	s.cmd.Process.Kill() // may have exited already
	s.cmd.Wait()
}

// until polls the cond callback until it returns true, for at most two minutes. On timeout or cancellation, the
// error includes the end of the server's log.
func (s *server) until(ctx context.Context, what string, cond func() bool) error {
	for limit := time.Now().Add(2 * time.Minute); !cond(); time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil || time.Now().After(limit) {
			return fmt.Errorf("wait for %s: %w; it says: %s", what, errors.Join(ctx.Err(), context.DeadlineExceeded),
				tailOf(s.log))
		}
	}
	return nil
}

func tailOf(path string) string {
	text := read(path)
	return text[max(0, len(text)-2000):]
}

// litestreamReplicate starts Litestream replicating db to the replica URL, and returns once replication has
// started.
func (b *bench) litestreamReplicate(ctx context.Context, replica, db string) (stop func(), err error) {
	path, err := b.litestream(ctx)
	if err != nil {
		return nil, err
	}
	s, err := b.serve("litestream", awsEnv, path, "replicate", db, replica)
	if err != nil {
		return nil, err
	}
	// Replication has started once Litestream has written an LTX file to its directory next to the database.
	err = s.until(ctx, "Litestream", func() bool {
		found, err := filepath.Glob(filepath.Join(filepath.Dir(db), "."+filepath.Base(db)+"-litestream", "ltx", "0", "*"))
		return err == nil && len(found) > 0
	})
	if err != nil {
		s.stop()
		return nil, err
	}
	return s.stop, nil
}

// lacks checks whether the lsnode binary supports a command and its flag. It returns "" if so, and otherwise
// a reason for skipping the benchmark.
func (b *bench) lacks(command, flag string) string {
	out, err := exec.Command(b.binary, command, "--help").CombinedOutput()
	if err != nil || !strings.Contains(string(out), flag) {
		return strings.TrimSpace(fmt.Sprintf("this lsnode has no \"lsnode %s %s\"", command, flag))
	}
	return ""
}

// firstDB returns the path of the database on the cluster's first node.
func firstDB(c *testcluster.Cluster) string { return c.Nodes[0].DB(testcluster.DatabaseName) }
