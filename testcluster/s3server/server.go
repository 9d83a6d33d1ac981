package s3server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/program"
)

// The credentials, region and bucket of every test server.
const (
	AccessKey = "lsnodetest"
	SecretKey = "lsnodetestsecret"
	Region    = "us-east-1"
	Bucket    = "archive"
)

// Build builds the S3 server, versitygw, and returns the binary's path. The module argument is the
// repository root. The first build takes minutes; later ones are cached.
func Build(ctx context.Context, module string) (string, error) {
	return program.Build(ctx, filepath.Join(module, "tools", "versitygw"), "github.com/versity/versitygw/cmd/versitygw")
}

// Server is an S3 server process whose data directory persists across restarts. It must not be started or
// stopped concurrently.
type Server struct {
	binary, dir, address string

	mu      sync.Mutex
	process *process // nil after Stop or Kill; guarded by mu
}

type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited
}

// Start runs binary on a free port of 127.0.0.1 with one bucket, and waits until it is ready. Data and logs
// go under dir. The server is killed if this process dies.
func Start(ctx context.Context, binary, dir string) (*Server, error) {
	address, err := ports.Address()
	if err != nil {
		return nil, fmt.Errorf("start S3 server: %w", err)
	}
	s := &Server{binary: binary, dir: dir, address: address}
	if err := MakeBucket(dir); err != nil {
		return nil, err
	}
	return s, s.Restart(ctx)
}

// MakeBucket creates the directories for an empty bucket under dir.
func MakeBucket(dir string) error {
	for _, d := range []string{dataDir(dir), sidecar(dir)} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return fmt.Errorf("make bucket: %w", err)
		}
	}
	return nil
}

// Argv returns the command line of an S3 server that listens at address. The server uses the bucket that
// [MakeBucket] created under dir. Argv is for callers that start the process themselves.
func Argv(binary, address, dir string) []string {
	argv := []string{binary, "--port", address, "--access", AccessKey, "--secret", SecretKey, "--region", Region,
		"--health", healthPath, "posix"}
	if !supportsXattr(dataDir(dir)) {
		argv = append(argv, "--sidecar", sidecar(dir))
	}
	return append(argv, filepath.Dir(dataDir(dir)))
}

// healthPath is the server's readiness endpoint.
const healthPath = "/health"

// DataDir returns the bucket's directory, which contains one file per object.
func (s *Server) DataDir() string { return dataDir(s.dir) }

func dataDir(dir string) string { return filepath.Join(dir, "data", Bucket) }

func sidecar(dir string) string { return filepath.Join(dir, "meta") }

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return filepath.Join(s.dir, "versitygw.log") }

// Endpoint returns the server's URL.
func (s *Server) Endpoint() string { return "http://" + s.address }

// Env returns the environment variables with which an AWS SDK client authenticates to the server.
func Env() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_REGION=" + Region,
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
	}
}

// URL returns the archive URL for prefix in the test bucket. The endpoint is that of a server or a proxy.
func URL(endpoint, prefix string) string {
	q := url.Values{"endpoint": {endpoint}, "region": {Region}, "path-style": {"true"}}
	return (&url.URL{Scheme: "s3", Host: Bucket, Path: "/" + prefix, RawQuery: q.Encode()}).String()
}

// Restart stops the server if it is running, starts it with its existing data, and waits until it is ready.
func (s *Server) Restart(ctx context.Context) error {
	if err := s.Stop(); err != nil {
		return err
	}
	log, err := os.OpenFile(s.LogFile(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("start S3 server: %w", err)
	}
	defer log.Close() // the child process has its own descriptor
	argv := Argv(s.binary, s.address, s.dir)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start S3 server: %w", err)
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ignore the exit status: the server writes its errors to its log
		close(p.exited)
	}()
	s.mu.Lock()
	s.process = p
	s.mu.Unlock()
	if err := s.waitReady(ctx, p); err != nil {
		return errors.Join(err, s.Kill())
	}
	return nil
}

// waitReady polls the health endpoint until it responds with 200, for at most 30 seconds.
func (s *Server) waitReady(ctx context.Context, p *process) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.Endpoint()+healthPath, nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(r)
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			if err = errors.Join(err, resp.Body.Close()); err == nil && resp.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-p.exited:
			out, _ := os.ReadFile(s.LogFile())
			return fmt.Errorf("start S3 server: it ended: %s", out)
		case <-ctx.Done():
			return fmt.Errorf("start S3 server: no answer: %w: %w", context.Cause(ctx), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Stop sends SIGTERM to the server, and kills it if it has not exited within 5 seconds.
func (s *Server) Stop() error { return s.terminate(syscall.SIGTERM) }

// Kill sends SIGKILL to the server and waits for it to exit.
func (s *Server) Kill() error { return s.terminate(syscall.SIGKILL) }

func (s *Server) terminate(signal syscall.Signal) error {
	s.mu.Lock()
	p := s.process
	s.process = nil
	s.mu.Unlock()
	if p == nil {
		return nil
	}
	if err := p.cmd.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("end S3 server: %w", err)
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(5 * time.Second):
	}
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("end S3 server: %w", err)
	}
	<-p.exited
	return nil
}

// supportsXattr reports whether dir supports extended attributes, in which the server stores object
// metadata. Without them the server needs a separate metadata directory (--sidecar).
func supportsXattr(dir string) bool {
	return unix.Setxattr(dir, "user.lsnode", []byte("1"), 0) == nil
}
