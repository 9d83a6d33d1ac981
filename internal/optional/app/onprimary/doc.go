// Package onprimary is the node's side of "lsnode on-primary", which runs a command only on the writable primary.
//
// The node does not start these commands, which may run in another container. Each client holds one request open, and
// receives a stream of steps:
//
//	Wait … ──▶ Run … ──▶ Stop …       the client disconnects when its command has exited
//	  │          └─────▶ Deposed …
//	  └──▶ Refuse
//
// The node repeats the current step as a heartbeat. A handover waits until the clients that got Run have disconnected,
// within the limits of [Registry.Halt].
//
// A worker is a command that is tied to one term as primary. It gets Stop before a handover, and its stream ends with the
// term. The node cannot kill a worker, and may hang or die, so the client kills it if the stream ends or falls silent.
// Other commands are never interrupted, and get Deposed if they outlast the term.
//
// Safety does not depend on this package: the fence makes the databases read-only, whatever still runs.
package onprimary

import "time"

// Request describes a client's command.
type Request struct {
	Program string // without arguments, which may hold secrets
	Worker  bool
}

// Kind is the instruction in a [Step].
type Kind string

// The instructions. Clients ignore others, so that later versions can add some.
const (
	Wait    Kind = "wait"    // do not start the command yet
	Refuse  Kind = "refuse"  // do not start the command; the stream ends
	Run     Kind = "run"     // start the command, or let it continue
	Stop    Kind = "stop"    // stop the worker while it can still write
	Deposed Kind = "deposed" // the command can no longer write
)

// Step is one line of the stream.
type Step struct {
	Kind   Kind   `json:"step"`
	Reason string `json:"reason,omitempty"` // with Wait and Refuse
	// NoOtherHost is set with Refuse if no other host runs the command either, so that skipping it silently would lose a job.
	NoOtherHost bool `json:"no_other_host,omitempty"`
	// Silence is the time after which the client must assume that the node has failed, unless another step arrives.
	Silence time.Duration `json:"silence_ns"`
	// Grace is how long a worker's processes may take to exit after SIGTERM. It is set with Run and Stop.
	Grace time.Duration `json:"grace_ns,omitempty"`
}
