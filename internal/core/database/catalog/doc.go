// Package catalog tracks the databases of a node.
//
// [Registry] maps database names to paths. It covers the databases that the operator configured or
// registered, those found in the watched directory, and replicas whose path the node chose itself. It never
// opens a database.
//
// [Set] creates the [database.Database] for each name on demand, and runs operations that span all
// databases, such as fencing and status reporting. Replication itself is in package database.
package catalog
