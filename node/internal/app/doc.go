// Package app connects a node to the application that uses its databases.
//
// [Supervisor] runs the application as a child process (package child), either all the time or only
// while the node is primary. [Proxies] runs the HTTP proxies in front of the application (package
// proxy) and supplies them with the location of the primary and the commits that are visible locally.
//
// If the application is restarted for each term, the proxies send it write requests only after it has
// been started for the current term. This package does not restart an application that exits on its
// own; the node stops instead.
package app
