// Package hook runs the operator's commands when a node's role changes.
//
//	the node ──Enqueue──▶ queue ──Run──▶ one command at a time, in order
//
// Enqueue never blocks, so a slow command delays neither fencing nor a promotion. A command that exceeds
// its timeout is killed together with its process group. Its output goes to the node's log line by line.
// During shutdown, commands are limited to the rest of the node's shutdown time.
//
// A killed node cannot run its demote hook. So that the effects of the promote hook are still undone, a
// marker file exists from the start of the promote hook to the end of the demote hook. A node that finds
// the marker at startup runs the demote hook first.
package hook
