// Package demo implements `lsnode demo`. It starts three nodes as real processes on the local machine, with
// a small bank application that writes on the primary and readers that check every node. It kills the
// primary, waits for failover, restarts the killed node and compares all three databases. It then deletes
// everything except the archive and the token, and recovers the cluster from them.
//
// `lsnode demo --two` runs the same steps, up to the first check, with two hosts and the archive as the
// third voter.
//
//	start ─▶ work ─▶ kill ─▶ takeover ─▶ work ─▶ rejoin ─▶ check ─▶ recoverFromArchive ─▶ check
//	                        view: positions and lag, continuously ─▶ screen
//
// The demo verifies that the total balance is correct in every snapshot that a reader saw, that every
// successful commit is on all nodes or in quarantine, and that pages and rows are equal on all nodes. If
// any check fails, Run returns an error.
package demo
