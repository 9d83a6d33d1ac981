// Package life applies a random sequence of ordinary operator actions to one cluster while applications
// write. One such scenario run is called a life.
//
//	seed ─▶ action ─▶ checks ─▶ action ─▶ checks ─▶ … ─▶ all replicas are equal
//	                  ├─ writes succeed, every node is ready, status is accurate
//	                  ├─ synced commits are on every node, others there or in quarantine
//	                  ├─ at random: the archive restores the latest and an earlier state
//	                  └─ no log keeps repeating a warning or error
//
// A seed reproduces a life's plan, but not process scheduling. The text form of a life is its setting
// followed by its actions, each with the seed for its own choices: "archive:switchover.3,kill.9". A failure
// prints this form, which can be shortened by hand and run again.
//
// Package chaos injects one kind of failure at a time under load. This package instead follows the manual's
// procedures, so that each action starts from the state that the previous ones left behind.
//
//	go run ./testcluster/chaos/life/run [-seed N] [-lives N] [-acts N] [-parallel N] [-life TEXT] [-only NAMES]
//
// To add an action, write a function and add an entry to the actions table. The function need not wait for
// the cluster to recover, because the checks do. If it discards commits on purpose, it must record that in
// the database's ledger.
package life
