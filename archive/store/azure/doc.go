// Package azure stores objects in an Azure Blob Storage container.
//
//	Put, Replace ─▶ Put Blob, or blocks ─┐ If-None-Match: * / If-Match: ETag
//	Get ─▶ httpstore.Reader ──────────────┤
//	List, Stat, Delete ──────────────────┴─▶ SDK: signs, retries ─▶ httpstore.Client:
//	                                          counts requests, aborts stalled ones
//
// Invariants:
//   - Every write is conditional, so the service decides which writer wins.
//   - A large object is uploaded in blocks that are streamed from its body. It becomes visible with the
//     last request, which commits the block list. The service deletes uncommitted blocks after a week.
//   - A blob's name is the prefix followed by the unchanged key. Metadata keys are encoded to fit the
//     service's rules; see [encodeMetaKey].
//
// Credentials come from the environment; see [Options.access]. The virtual machine's metadata service is
// contacted for a token only if the environment explicitly selects it.
//
// The protocol is the Blob Service REST API.
package azure
