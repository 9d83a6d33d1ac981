// Package spool caches reads from a store in a local directory, so that a restore interrupted by a crash or
// an outage does not download the same bytes again.
//
//	Get(key, offset, length) ─▶ DIR/HASH OF KEY/OFFSET-LENGTH ─ hit ─▶ reader
//	                                  ▲                 └ miss ─▶ store ─▶ reader
//	                                  └──────── cached once fully read ◀┘
//
// The cache is neither durable nor trusted. A restore verifies the objects' checksums, which detects damage
// from a crash; it then drops the spool and downloads the bytes again.
package spool
