package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// NodeConfig configures one lsnode process.
type NodeConfig struct {
	Name    string
	Binary  string // path of the lsnode binary
	DataDir string // created if missing
	Listen  string // HOST:PORT for node-to-node traffic; empty for the defaults
	HTTP    string // HOST:PORT of the HTTP API
	// Databases holds the values of the --db flag, each [NAME=]PATH. If it is empty, replicas go in the data
	// directory by default.
	Databases []string
	// Peers lists the addresses of the nodes to join. If it is empty, the node starts with "lsnode run" instead
	// of "lsnode join".
	Peers     []string
	TokenFile string    // Path of the cluster token file. If empty, the node uses the token in its data directory.
	Nonvoter  bool      // Join the cluster without a vote (--nonvoter).
	Args      []string  // extra flags
	Env       []string  // extra environment variables
	LogFile   string    // stdout and stderr are appended to this file
	Space     Namespace // Network namespace to run in. The zero value is that of the current process.
	Boot      string    // Path of a file that the node reads in place of the kernel's boot ID; empty for the real ID.
	Nice      int       // Added to the process's nice value (CPU priority), if the system permits it.
}

// Node is one lsnode instance: a data directory and a process that can be stopped and restarted. It is safe
// for concurrent use, except that calls that start or end the process must not overlap.
type Node struct {
	NodeConfig

	mu      sync.Mutex
	process *process // latest process, nil before the first Start; guarded by mu

	// statusClient fetches the node's status. It reuses its connection, because a single wait may poll hundreds
	// of times.
	statusClient *http.Client
}

// process is a child process that was started for a Node or a Service.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited
	err    error         // result of cmd.Wait; valid once exited is closed
}

// NewNode returns a node that is not running yet.
func NewNode(c NodeConfig) *Node {
	n := &Node{NodeConfig: c}
	n.statusClient = &http.Client{Transport: &http.Transport{DialContext: n.Dial, IdleConnTimeout: 10 * time.Second}}
	return n
}

// String returns the node's name, or "none" if n is nil.
func (n *Node) String() string {
	if n == nil {
		return "none"
	}
	return n.Name
}

func (n *Node) args() []string {
	args := []string{"run"}
	if len(n.Peers) > 0 {
		args = []string{"join"}
		for _, p := range n.Peers {
			args = append(args, "--peers", p)
		}
	}
	args = append(args, "--name", n.Name, "--data-dir", n.DataDir, "--http", n.HTTP)
	if n.Listen != "" {
		args = append(args, "--listen", n.Listen, "--advertise", n.Listen)
	}
	for _, db := range n.Databases {
		args = append(args, "--db", db)
	}
	if n.TokenFile != "" {
		args = append(args, "--token-file", n.TokenFile)
	}
	if n.Nonvoter {
		args = append(args, "--nonvoter")
	}
	return append(args, n.Args...)
}

// Start starts the node's process. It does not wait for the node to become ready.
func (n *Node) Start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil {
		select {
		case <-n.process.exited:
		default:
			return fmt.Errorf("start node %s: it is running", n.Name)
		}
	}
	argv := append([]string{n.Binary}, n.args()...)
	if n.Boot != "" {
		argv = withBootID(n.Boot, argv)
	}
	argv = n.Space.command(argv)
	if n.Nice != 0 {
		argv = append([]string{"nice", "-n", strconv.Itoa(n.Nice)}, argv...)
	}
	p, err := startProcess(argv, n.Env, n.LogFile)
	if err != nil {
		return fmt.Errorf("start node %s: %w", n.Name, err)
	}
	n.process = p
	return nil
}

// startProcess starts argv in its own process group and appends its output to logFile. The child is killed
// when the current process exits.
func startProcess(argv, env []string, logFile string) (*process, error) {
	if err := os.MkdirAll(filepath.Dir(logFile), 0o755); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(logFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close() // Closing is safe, because the child has its own descriptor for the file.
	fmt.Fprintf(log, "=== %s start %q\n", time.Now().Format(time.RFC3339Nano), argv)
	p := &process{cmd: exec.Command(argv[0], argv[1:]...), exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

func (n *Node) current() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// Running reports whether the node's process has started and not yet exited. A suspended process counts as
// running.
func (n *Node) Running() bool {
	p := n.current()
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// PID returns the ID of the node's latest process, even if it has exited, or 0 if the node was never
// started.
func (n *Node) PID() int {
	if p := n.current(); p != nil {
		return p.cmd.Process.Pid
	}
	return 0
}

// signal sends s to the node's process group, which includes children of lsnode that have not left the
// group.
func (n *Node) signal(s syscall.Signal) error {
	if !n.Running() {
		return fmt.Errorf("signal node %s: it is not running", n.Name)
	}
	if err := syscall.Kill(-n.current().cmd.Process.Pid, s); err != nil {
		return fmt.Errorf("signal node %s: %w", n.Name, err)
	}
	return nil
}

// Kill sends SIGKILL to the node and waits for it to exit. It does nothing if the node is not running.
func (n *Node) Kill() {
	p := n.current()
	if p == nil {
		return
	}
	if err := n.signal(syscall.SIGKILL); err != nil && n.Running() {
		p.cmd.Process.Kill() // may have exited already
	}
	<-p.exited
}

// Crash kills the node and all its descendants, including those in other sessions, as a host failure would.
// It returns once the node's process has exited.
func (n *Node) Crash() {
	p := n.current()
	if p == nil || !n.Running() {
		return
	}
	// Suspend the node first, so that it cannot restart the children that are killed.
	if err := n.Stop(); err == nil {
		for _, pid := range descendants(p.cmd.Process.Pid) {
			syscall.Kill(pid, syscall.SIGKILL) // may have exited already
		}
	}
	n.Kill()
}

// Processes returns the PIDs of the node and its descendants, such as its guard and its SQL worker.
func (n *Node) Processes() []int { return append(descendants(n.PID()), n.PID()) }

// descendants returns the PIDs of a process's children, recursively.
func descendants(pid int) (all []int) {
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		return nil
	}
	for _, list := range lists {
		text, err := os.ReadFile(list)
		if err != nil {
			continue // the thread has exited
		}
		for _, word := range strings.Fields(string(text)) {
			if child, err := strconv.Atoi(word); err == nil {
				all = append(append(all, child), descendants(child)...)
			}
		}
	}
	return all
}

// Stop suspends the node with SIGSTOP, so that its process still exists but does not respond. It returns
// once every thread has stopped.
func (n *Node) Stop() error {
	if err := n.signal(syscall.SIGSTOP); err != nil {
		return err
	}
	pid := n.current().cmd.Process.Pid
	for end := time.Now().Add(10 * time.Second); !halted(pid); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("stop node %s: it goes on running", n.Name)
		}
	}
	return nil
}

// halted reports whether every thread of a process is stopped or has exited.
func halted(pid int) bool {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	if err != nil {
		return false
	}
	for _, path := range stats {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		// In /proc/PID/stat, the state letter follows the command name, which is in parentheses.
		_, rest, _ := strings.Cut(string(text[bytes.LastIndexByte(text, ')')+1:]), " ")
		if rest == "" || !strings.ContainsRune("TtZX", rune(rest[0])) {
			return false
		}
	}
	return true
}

// Cont resumes a node that Stop has suspended.
func (n *Node) Cont() error { return n.signal(syscall.SIGCONT) }

// ErrKilled is wrapped by the error that Terminate returns when it had to kill the process.
var ErrKilled = errors.New("did not end in time and was killed")

// Terminate sends SIGTERM to the node and waits for it to exit. If the timeout expires first, Terminate kills
// the node and returns an error. It also returns an error if it cannot send the signal or the exit status is
// not 0. It does nothing if the node is not running.
func (n *Node) Terminate(timeout time.Duration) error {
	p := n.current()
	if p == nil || !n.Running() {
		return nil
	}
	if err := n.signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.exited:
		if p.err != nil {
			return fmt.Errorf("terminate node %s: %w", n.Name, p.err)
		}
		return nil
	case <-time.After(timeout):
		n.Kill()
		return fmt.Errorf("terminate node %s: %w", n.Name, ErrKilled)
	}
}

// WaitExit waits until the node's process exits and returns its exit error. The error is nil if the exit status
// is 0 or the node was never started. If ctx is done first, WaitExit returns an error that wraps ctx.Err().
func (n *Node) WaitExit(ctx context.Context) error {
	p := n.current()
	if p == nil {
		return nil
	}
	select {
	case <-p.exited:
		return p.err
	case <-ctx.Done():
		return fmt.Errorf("wait for node %s to end: %w", n.Name, ctx.Err())
	}
}

// Status fetches the node's status. It works even while the node is partitioned from the others.
func (n *Node) Status(ctx context.Context) (Status, error) {
	return getStatus(ctx, n.statusClient, n.HTTP)
}

// Dial connects to an address from the node's network namespace.
func (n *Node) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return n.Space.dial(ctx, network, address)
}

// statusPoll is how often the Wait methods fetch a node's status. They cannot use the event stream instead,
// because not every status change produces an event.
const statusPoll = 25 * time.Millisecond

// WaitFor polls the node's status until cond returns true. If ctx is done or the process exits first, it
// returns the last status received and an error. The string argument describes the awaited condition for the
// error message.
func (n *Node) WaitFor(ctx context.Context, what string, cond func(Status) bool) (Status, error) {
	var last Status // most recent successful response
	for {
		s, err := n.Status(ctx)
		if err == nil {
			if last = s; cond(s) {
				return s, nil
			}
		}
		if !n.Running() {
			return last, fmt.Errorf("wait for %s on node %s: it has ended: %w", what, n.Name, errors.Join(n.WaitExit(ctx), err))
		}
		select {
		case <-ctx.Done():
			return last, fmt.Errorf("wait for %s on node %s: %w; last: %+v, %v", what, n.Name, ctx.Err(), last, err)
		case <-time.After(statusPoll):
		}
	}
}

// DB returns the path of the named database on this node. If n.Databases does not list the database, DB returns
// the default replica path in the data directory.
func (n *Node) DB(name string) string {
	for _, db := range n.Databases {
		if path, ok := cutName(db, name); ok {
			return path
		}
	}
	return filepath.Join(n.DataDir, "db", name+".db")
}

// Run runs an lsnode client command, such as "status" or "switchover", against this node and returns its
// stdout.
func (n *Node) Run(ctx context.Context, command string, args ...string) (string, error) {
	return n.Exec(ctx, append([]string{command, "--data-dir", n.DataDir}, args...)...)
}

// Exec runs the lsnode binary with args in the node's network namespace and returns its stdout. If the
// command fails, the error includes its stderr.
func (n *Node) Exec(ctx context.Context, args ...string) (string, error) {
	argv := n.Space.command(append([]string{n.Binary}, args...))
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), n.Env...)
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	if err != nil {
		return string(out), fmt.Errorf("run lsnode %s on node %s: %w", args[0], n.Name, err)
	}
	return string(out), nil
}

// LogTail returns the last size bytes of the node's log, or the error text if it cannot open the log.
func (n *Node) LogTail(size int64) string {
	f, err := os.Open(n.LogFile)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err.Error()
	}
	buf := make([]byte, min(size, info.Size()))
	got, _ := f.ReadAt(buf, info.Size()-int64(len(buf)))
	return string(buf[:got])
}
