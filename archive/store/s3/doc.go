// Package s3 stores objects in a bucket of Amazon S3 or an S3-compatible server.
//
//	Put, Replace ─▶ PutObject, or parts ─┐ If-None-Match: * / If-Match: ETag
//	Get ─▶ reader, resumed by range ─────┤
//	List, Stat, Delete ──────────────────┴─▶ SDK: signs, retries ─▶ httpstore.Client:
//	                                          counts requests, aborts stalled ones
//
// Invariants:
//   - Every Put and Replace is conditional, so the server decides which writer wins, unless Options.Unconditional is set.
//   - Put streams an object from its body. A large object is uploaded in parts, of which up to four are in memory,
//     except on Google Cloud Storage. It becomes visible when the last request completes the upload.
//   - No request stalls for longer than Options.Timeout or is sent more than Options.Attempts times, except that a
//     multipart upload waits for an outage to end.
//
// Credentials come from the AWS SDK's default chain (environment, shared files, roles), and CA certificates
// from the system or AWS_CA_BUNDLE.
//
// The protocol is defined by the Amazon S3 API Reference. Where servers deviate from it, the package either
// uses the common subset (Content-MD5 instead of Amazon-only checksums) or adapts to the server's responses.
// Without any configuration, it detects whether ETags need quotes, which version of ListObjects works, whether
// batch deletes work, and whether the server is Google Cloud Storage.
package s3
