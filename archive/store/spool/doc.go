// Package spool caches reads from a store in a local directory, so that a restore interrupted by a crash or
// an outage does not download the same bytes again.
//
//	Get(key, offset, length) ─▶ DIR/HASH OF KEY/OFFSET-LENGTH ─ hit ─▶ reader
//	                                  ▲                 └ miss ─▶ store ─▶ reader
//	                                  └──────── cached once fully read ◀┘
//
// Cache files are not synced, so a crash can damage them. A restore detects that by verifying the objects'
// checksums, and then deletes the cache and downloads the bytes again.
package spool
