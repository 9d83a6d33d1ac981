// Package s3server runs a real S3 server, versitygw, and a proxy in front of it that counts requests and
// injects network and server faults.
//
//	lsnode, litestream ──▶ Proxy ──▶ Server (a process) ──▶ data directory
//
// The server is built from the module in tools/versitygw and cached in the Go build cache. It can be killed
// and restarted without losing stored objects.
package s3server
