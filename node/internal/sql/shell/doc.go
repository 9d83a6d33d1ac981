// Package shell implements the "lsnode sql" command: it runs scripts and interactive input against a node,
// over the Hrana protocol.
//
//	script or terminal ─▶ scanner ─▶ batches ─▶ node ─▶ pages of rows ─▶ printer
//	                                              └───▶ progress (what is committed)
//
// Memory use does not depend on the size of a script or a result: the session holds one batch of statements
// and one page of rows. The package does not use cgo, because the client is also built without it.
package shell
