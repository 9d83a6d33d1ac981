// Package sqltext tokenizes, splits, classifies and quotes SQL in SQLite's dialect. It is pure Go, and scanning
// does not allocate.
//
// The package does not parse or validate SQL. A statement's [Kind] serves to route and schedule the statement
// before SQLite compiles it; access control must not rely on it.
package sqltext
