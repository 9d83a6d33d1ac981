// Package sqltext tokenizes, splits, classifies and quotes SQL in SQLite's dialect. It is pure Go, and scanning
// does not allocate.
//
// The package does not parse or validate SQL. A statement's [Kind] serves to route and schedule the statement
// before SQLite compiles it; access control must not rely on it.
//
// The package is not part of the stable API. It is outside an internal directory only because both walstream
// and node use it.
package sqltext
