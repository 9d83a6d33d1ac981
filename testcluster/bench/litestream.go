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
	"github.com/lsnode/lsnode/testcluster/program"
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
	logf("%s: building %s, which takes a few minutes the first time", b.part, pkg)
	path, err := program.Build(ctx, module, pkg)
	if err != nil {
		return "", err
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
	return path, b.noteVersion(ctx, "litestream", path, "version")
}

// noteVersion adds the version that a peer's command prints to the report.
func (b *bench) noteVersion(ctx context.Context, peer string, argv ...string) error {
	if _, ok := b.report.Machine.Versions[peer]; ok {
		return nil
	}
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("query the version of %s: %w: %s", peer, err, out)
	}
	b.report.Machine.Versions[peer] = strings.TrimSpace(string(out))
	return nil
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
func (s *server) stop() { s.stopWith(syscall.SIGKILL) }

// stopWith sends a signal to the process and waits for it to exit.
func (s *server) stopWith(signal syscall.Signal) {
	s.cmd.Process.Signal(signal) // may have exited already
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
	s, err := b.litestreamServer(ctx, replica, db)
	if err != nil {
		return nil, err
	}
	return s.stop, nil
}

// litestreamServer is like litestreamReplicate, but returns the process.
func (b *bench) litestreamServer(ctx context.Context, replica, db string) (*server, error) {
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
	return s, nil
}

// awaitLitestream waits until Litestream has uploaded the newest commit of db to url. Litestream does not report that, so
// awaitLitestream restores repeatedly, until probe returns the same for the result as for db.
func (b *bench) awaitLitestream(ctx context.Context, url, db string, probe func(db string) (int64, error)) error {
	want, err := probe(db)
	if err != nil {
		return err
	}
	path, err := b.litestream(ctx)
	if err != nil {
		return err
	}
	restored := b.partPath("restored.db")
	for limit := time.Now().Add(15 * time.Minute); ; pause(ctx, time.Second) {
		var got int64
		_, _, err := b.restoreWith(ctx, []string{path, "restore", "-o", restored, url})
		if err == nil {
			got, err = probe(restored)
		}
		if err := removeDatabase(restored); err != nil {
			return err
		}
		if err == nil && got == want {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(limit) {
			return errors.Join(fmt.Errorf("wait for Litestream's upload: a restore yields %d, want %d", got, want), ctx.Err(), err)
		}
	}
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
