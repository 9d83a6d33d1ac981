// Package voter is a node's part in having the archive vote beside two hosts: what the voter's
// record holds of the databases while one host is away (package holdings), what a candidate fetches
// from there, and what people are told of it. How it votes is package archivevoter of cluster's.
package voter
