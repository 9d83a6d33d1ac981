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
