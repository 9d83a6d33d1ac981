// Package shell implements the "lsnode sql" command. It runs scripts and interactive input against a node,
// using Hrana, libSQL's protocol for SQL over HTTP.
//
//	script or terminal ─▶ scanner ─▶ batches ─▶ node ─▶ pages of rows ─▶ printer
//	                                              └───▶ progress (what is committed)
//
// The shell reads a script incrementally and sends its statements in batches. If a batch contains only queries,
// its results are streamed, so memory use does not grow with their size. The response to any other batch is
// buffered, and the node limits its size.
//
// The package does not use cgo, because the client is also built without it.
package shell
