// Package open opens a store by its URL.
//
//	s3://bucket/prefix?endpoint=…&region=…&path-style=true
//	az://container/prefix?account=…&endpoint=…
//	sftp://user@host:port/directory?key=/file&known-hosts=/file
//	file:///directory
//
// URLs appear in process lists, logs and status output. A URL with a password or a credential parameter is
// therefore rejected, and the error omits the secret value.
package open
