// Package format defines the on-disk encoding of package txlog. It covers segment file headers, the metadata
// entries between records (control frames), and the index at the end of a full segment (footer). It only
// encodes and decodes bytes, and does no I/O. The records themselves are defined by package walstream.
package format
