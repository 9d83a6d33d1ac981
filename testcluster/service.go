package testcluster

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

// Service is an external process that a cluster depends on, such as a message broker. It can be killed and
// restarted. It is not safe for concurrent use.
type Service struct {
	Name    string
	Argv    []string  // program and arguments
	Env     []string  // extra environment variables
	Space   Namespace // Network namespace to run in. The zero value is that of the current process.
	LogFile string    // stdout and stderr are appended to this file

	process *process // nil before Start and after Kill
}

// Start starts the service. It does not wait for it to become ready.
func (s *Service) Start() error {
	p, err := startProcess(s.Space.command(s.Argv), s.Env, s.LogFile)
	if err != nil {
		return fmt.Errorf("start %s: %w", s.Name, err)
	}
	s.process = p
	return nil
}

// Kill sends SIGKILL to the service and waits for it to exit. It does nothing if the service is not
// running.
func (s *Service) Kill() {
	if s.process == nil {
		return
	}
	syscall.Kill(-s.process.cmd.Process.Pid, syscall.SIGKILL) // may have exited already
	<-s.process.exited
	s.process = nil
}

// Pause suspends the service with SIGSTOP. The kernel still accepts connections for it, but it does not
// respond. Pause does nothing if the service is not running.
func (s *Service) Pause() { s.signal(syscall.SIGSTOP) }

// Resume continues a paused service.
func (s *Service) Resume() { s.signal(syscall.SIGCONT) }

func (s *Service) signal(sig syscall.Signal) {
	if s.process != nil {
		syscall.Kill(-s.process.cmd.Process.Pid, sig) // may have exited already
	}
}

// Await waits until a TCP connection to address succeeds from the service's namespace.
func (s *Service) Await(ctx context.Context, address string) error {
	for {
		conn, err := s.Space.dial(ctx, "tcp", address)
		if err == nil {
			return conn.Close()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s at %s: %w: %w", s.Name, address, ctx.Err(), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
