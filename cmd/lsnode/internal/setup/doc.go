// Package setup installs and updates a node as a systemd service, for "lsnode setup".
//
// [Open] reads the installed files. [Service.Configure] then takes these steps, of which only the last changes the host:
//
//	gather    reads the remaining inputs, such as the file of --inherit
//	resolve   combines the installed files, that file, the flags and the variables into a view; it is pure
//	plan      derives the new files from the view
//	check     tests the plan against the host, the peers and the archive
//	apply     writes the files, and restarts the node
//
// A Service and a view never change. If only the application's settings change, apply restarts just the application, and
// undoes the change if the application fails. [Service.Await] waits until the service works. If other settings change
// too, apply restarts the node, and a request that waits restores only the application's settings after a failure.
// In both cases, package app judges the release, and [chooseWayBack] decides what follows a failure.
//
// [Service.ExportTo] writes a site file, from which Configure adds a host to the cluster or recovers the cluster. The file
// may be outdated, so a join takes the archive and missing paths from the running cluster, and a recovery must be
// requested explicitly, with a path for every database.
// [Service.Export] prints the smaller, unversioned format that deploy/hosts.sh passes between hosts.
//
// Package traits declares which settings are key files, belong to one host, and so on. This package does not know the
// syntax of settings. [CLI] lists what it needs from the command line.
package setup
