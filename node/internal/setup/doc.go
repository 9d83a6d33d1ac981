// Package setup installs and updates a node as a systemd service, for "lsnode setup".
//
// [Open] reads the installed files. [Service.Configure] merges a [Request] into them as a plan, checks the plan against
// the host, the peers and the archive, and only then applies it. If only the application's settings change, it restarts
// just the application, and undoes the change if the application fails. [Service.Await] waits until the service works.
//
// [Service.ExportTo] writes a site file, from which Configure adds a host to the cluster or recovers the cluster. The file
// may be outdated, so a join takes the archive from the running cluster, and a recovery must be requested explicitly.
// [Service.Export] prints the smaller, unversioned format that deploy/hosts.sh exchanges with every released version.
//
// The package does not know the flags or the syntax of settings. [CLI] lists what it needs from the command line.
package setup
