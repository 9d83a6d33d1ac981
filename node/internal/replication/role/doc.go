// Package role knows which role a node has in its cluster at the moment, what people are told
// of it, and its present [Session] if it is primary. All parts of a node that do something on the
// primary only ask here.
package role
