// Package systemd sets up a host to run a node as a systemd service. It deals with these files:
//
//	/etc/lsnode/lsnode.yml        [Edit] changes individual settings and preserves the rest
//	/etc/lsnode/environment       [Environment]: the service's variables, such as COMMAND (run or join)
//	/etc/lsnode/cluster.token     the cluster token, for a node that has not joined yet
//	lsnode.service.d/user.conf    [UserDropIn]: the user that the service runs as
//	lsnode.service.d/paths.conf   [Sandbox]: the permissions that the configuration needs
//
// Invariants:
//   - The package keeps no state. Each call inspects the host and does what is missing, so an interrupted setup
//     continues when it is run again.
//   - [Apply] stops the node before it changes a file, unless the file is marked NoRestart, and starts the node
//     afterwards. A running node therefore uses the current files, and needs a restart only if one changes. A
//     caller that writes a [File] without Apply must make the node reread it.
//   - Files and settings that the caller does not name are left unchanged.
package systemd
