// Package shell implements the "lsnode sql" command: it runs scripts and interactive input against a node, over
// the Hrana protocol (libSQL's protocol for SQL over HTTP).
//
//	script or terminal ─▶ scanner ─▶ batches ─▶ node ─▶ pages of rows ─▶ printer
//	                                              └───▶ progress (what is committed)
//
// Scripts and query results are streamed, so memory use does not grow with their size. The response to a batch
// that contains other statements than queries is held whole, and the node limits its size. The package does not
// use cgo, because the client is also built without it.
package shell
