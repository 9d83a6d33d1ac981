// Package child runs the operator's application as a child process of a node. The node calls [Child.Want] to
// say whether the application should be running, for example only while the node is primary.
//
//	Want ──▶ start ──▶ running ──▶ a restart or stop is requested, or the node stops:
//	  ▲                   │        SIGTERM, grace period, SIGKILL
//	  └───────────────────┴──▶ the application exits on its own: Run returns its status
//
// The command runs in a shell with its own process group, and signals go to the whole group, except with
// Config.Worker. When that shell exits, the rest of the group and its descendants are terminated before the
// application counts as stopped. This keeps two runs of the application from overlapping. Its daemons are stopped
// only if the shell fails or is killed, or by [Child.StopWithDaemons]. If the node is killed, the kernel kills the
// shell, and the node's guard process kills the other processes.
//
// By default, when the application exits on its own, the node shuts down gracefully: a primary hands over, and
// the application starts on the new primary.
//
// In four cases the application is restarted instead:
//
//   - It exited because of a SIGHUP, SIGUSR1 or SIGUSR2 that the node forwarded. The restart is immediate.
//   - Config.Recycles is set, and it has finished normally. The restart is immediate.
//   - Config.Supervise is set. The restart uses back-off.
//   - [Child.Restart] has deployed a new version, and [Child.Confirm] has not yet declared it healthy. The
//     restart uses back-off.
//
// A deploy can instead start its release as a [Spare] beside the application, and then exchange the two with [Child.Swap]. If
// the application exits before that, it is restarted only once the spare has failed.
//
// This package does not check whether the application is healthy.
package child
