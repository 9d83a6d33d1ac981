// Package filewatch wakes a goroutine when a database file or its WAL is written to, renamed or unlinked. Many
// databases can share one inotify descriptor. Notifications are only hints, so callers must also poll.
package filewatch
