// Package sshserver runs an SFTP-only OpenSSH server on 127.0.0.1 for tests. It generates its own keys and
// configuration, and admits the user who runs the test.
//
// The package owns the listener and starts one sshd per connection, as inetd does. The kernel-assigned port
// therefore stays the same while a test stops, resumes or freezes the server.
package sshserver
