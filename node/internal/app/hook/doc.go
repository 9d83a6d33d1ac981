// Package hook runs commands of the operator's when a node's role changes.
//
//	the node ──Tell──▶ queue ──Run──▶ one command at a time, in the order told
//
// Telling never waits: neither the fence nor a promotion is held up by a command,
// however long that takes. A command that takes longer than its timeout is killed
// with all that it has started. What it prints goes to the node's log, line by
// line. Once the node stops the commands have what is left of the time that a stop may take.
//
// A node that is killed can run no command any more. So that whatever a promotion
// has set up is taken down all the same, a file says while a node is promoted as
// far as its commands know; a node that finds it when it starts tells of the
// demotion first.
package hook
