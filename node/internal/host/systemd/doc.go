// Package systemd makes a host one that runs a node under systemd as its configuration says.
//
//	/etc/lsnode/lsnode.yml          [Edit] changes single settings, and leaves all else as it is
//	/etc/lsnode/environment         COMMAND, and what the service is to have in its environment
//	/etc/lsnode/cluster.token       for a node that is no member yet
//	lsnode.service.d/user.conf      [UserDropIn]
//	lsnode.service.d/paths.conf     [Sandbox]: what the unit has to allow for the configuration
//
// Invariants:
//   - It remembers nothing. Each call looks at what is there, and does what is missing: so whatever was
//     interrupted goes on when it is called again.
//   - What runs was started with the files that are there: a node is stopped before they change, and
//     started after that. So a node that runs needs no restart unless a file is to change.
//   - A file that isn't named stays, and so does a setting.
package systemd
