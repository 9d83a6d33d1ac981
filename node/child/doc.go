// Package child runs the operator's application as a child process of a node, for as long as the node runs
// or holds a role. One run of the application is called a life.
//
//	Want(life) ──▶ start ──▶ running ──▶ another life or none is wanted, or the node stops:
//	     ▲                      │        SIGTERM, grace period, SIGKILL
//	     └──────────────────────┴──▶ the application exits on its own: Run returns its status
//
// The command runs in a shell with its own process group, and signals go to the whole group. When the
// group's first process exits, the rest of the group is terminated before the application counts as
// stopped, so two lives never overlap. If the node is killed, the kernel kills the first process and the
// node's guard kills the rest of the group.
//
// By default, an application that exits on its own is not restarted. The node then shuts down gracefully:
// a primary hands over, and the application starts on the new primary. There are three exceptions:
//
//   - An application that a forwarded signal has ended is restarted immediately.
//   - With Config.Supervise, the application is restarted with back-off after every exit.
//   - The same applies between [Child.Restart] and [Child.Confirm], while a new release is on trial.
//
// This package does not check whether the application is healthy.
package child
