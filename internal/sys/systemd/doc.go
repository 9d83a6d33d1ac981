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
//   - [Install] changes the files under a running node. The caller must then call [Restart], or make the node reread
//     them. Files marked NoRestart need neither, because a running node does not use them.
//   - A restart is one request to systemd, so an interrupted caller never leaves the service stopped.
//   - Files and settings that the caller does not name are left unchanged.
package systemd

// DropInDir holds the service's drop-ins.
const DropInDir = "/etc/systemd/system/lsnode.service.d"
