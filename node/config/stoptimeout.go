package config

import (
	"cmp"
	"time"
)

// StopTimeout returns how long a process may take to exit after SIGTERM. The default is short, because a switchover holds
// writes while the application exits, and Docker kills a node after 10 seconds.
func (c Config) StopTimeout() time.Duration { return cmp.Or(c.ExecStopTimeout, 5*time.Second) }

// LongStopTimeout replaces [Config.StopTimeout] for the job worker if no such limit applies: in a deploy, in a switchover,
// and in a stop that systemd extends. The default covers the 25 seconds after which Sidekiq requeues its jobs.
func (c Config) LongStopTimeout() time.Duration { return cmp.Or(c.ExecStopTimeout, 30*time.Second) }
