// Package history records a chaos run as a file of JSON lines and checks its invariants.
//
//	run, faults, exceptions, epochs   recorded as they happen ─┐
//	commits, reads, windows, copies   collected at the end ────┴▶ FILE ─▶ Check   ─▶ problems
//	                                                                   ─▶ Measure ─▶ figures
//
// An exception is a period in which a fault excuses a node from some checks. A window is a period in which a
// node accepted writes. A copy describes the final content of a database file.
//
// Check and Measure use only the history, so a saved history can be checked again at any time, or inspected by
// hand. Times are nanoseconds on the machine's monotonic clock, which all processes of a run share.
//
// The package does not start processes or open databases.
package history
