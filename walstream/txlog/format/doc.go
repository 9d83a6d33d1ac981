// Package format defines the on-disk encoding of package txlog: segment headers, the control frames between
// records, and the footers of sealed segments. It only encodes and decodes bytes, and does no I/O. The
// records themselves are defined by package walstream.
package format
