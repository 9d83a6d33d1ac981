// Package filewatch notifies captures when a database or its WAL is written to, renamed or unlinked. Many
// databases share one inotify descriptor. Notifications are only hints, so callers must also poll.
package filewatch
