// Package systemd sets up a host to run a node as a systemd service.
//
//	/etc/lsnode/lsnode.yml       [Edit] changes individual settings and preserves the rest
//	/etc/lsnode/environment      [Environment]: COMMAND and the service's variables
//	/etc/lsnode/cluster.token    for a node that has not joined yet
//	lsnode.service.d/user.conf   [UserDropIn]
//	lsnode.service.d/paths.conf  [Sandbox]: the permissions that the configuration needs
//
// Invariants:
//   - The package keeps no state. Each call inspects the host and does what is missing, so an interrupted
//     setup continues when it is run again.
//   - A running node was started with the current files, because the node is stopped before they change and
//     started afterwards. It therefore needs a restart only if a file changes. (A caller that writes a
//     [File] without [Apply] must make the node reread it.)
//   - Files and settings that the caller does not name are left unchanged.
package systemd
