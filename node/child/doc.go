// Package child runs the operator's application as a child process of a node, for as long as the node runs or
// is primary. The node calls [Child.Want] to say whether the application should be running.
//
//	Want ──▶ start ──▶ running ──▶ a restart or stop is requested, or the node stops:
//	  ▲                   │        SIGTERM, grace period, SIGKILL
//	  └───────────────────┴──▶ the application exits on its own: Run returns its status
//
// The command runs in a shell with its own process group, and signals go to the whole group. When that shell
// exits, the rest of the group is terminated before the application counts as stopped. This keeps two runs of
// the application from overlapping. If the node is killed, the kernel kills the shell, and the node's watchdog
// process kills the rest of the group.
//
// By default, an application that exits on its own is not restarted. The node then shuts down gracefully: a
// primary hands over, and the application starts on the new primary. There are three exceptions:
//
//   - The node forwards SIGHUP, SIGUSR1 and SIGUSR2. If one of them ends the application, it restarts
//     immediately.
//   - With Config.Supervise, the application is restarted with back-off.
//   - A newly deployed version of the application is on trial, and is restarted with back-off if it fails.
//     [Child.Restart] starts the trial. The node ends it with [Child.Confirm] once the new version is healthy.
//
// This package does not check whether the application is healthy.
package child
