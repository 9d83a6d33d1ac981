// Package systemd sets up a host to run a node as a systemd service. It deals with these files:
//
//	/etc/lsnode/lsnode.yml        [Edit] changes individual settings and preserves the rest
//	/etc/lsnode/environment       [Environment]: the service's variables, such as COMMAND (run or join)
//	/etc/lsnode/cluster.token     the cluster token, for a node that has not joined yet
//	lsnode.service.d/user.conf    [UserDropIn]: the user that the service runs as
//	lsnode.service.d/paths.conf   [Sandbox]: the permissions that the configuration needs
//	lsnode.service.d/mounts.conf  [AfterMounts]: the start after the databases' volumes
//
// On a host that runs the operator's programs, the further drop-in [PlainFile] can lift the sandbox.
//
// Invariants:
//   - The package keeps no state. Each call inspects the host and does what is missing, so an interrupted setup
//     continues when it is run again.
//   - [Apply] stops a running node before changing its settings, and starts it afterward. The node therefore
//     uses the settings that Apply wrote. A caller that writes a [File] without Apply must make the node reread
//     it.
//   - Apply restarts the node only if a file changes. Files marked NoRestart do not count, because a running
//     node does not need them.
//   - Files and settings that the caller does not name are left unchanged.
package systemd

// DropInDir holds the service's drop-ins.
const DropInDir = "/etc/systemd/system/lsnode.service.d"
