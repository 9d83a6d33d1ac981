// Package open opens a store by its URL.
//
//	s3://bucket/prefix?endpoint=…&region=…&path-style=true
//	az://container/prefix?account=…&endpoint=…
//	sftp://user@host:port/directory?key=/file&known-hosts=/file
//	file:///directory
//
// URLs appear in process lists, logs and status output, so a URL that contains a secret is rejected, and
// errors never include the secret.
package open
