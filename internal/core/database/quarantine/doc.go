// Package quarantine stores commits that a node had but its cluster lacks. Each entry is a plain copy of
// the database, a description, and whatever is known about the database's state before those commits.
// Entries can be listed, inspected, exported and dropped whether or not the node is running.
package quarantine
