package confirm

import (
	"context"
	"database/sql/driver"
)

// File is the database file that has a commit. The zero value means that the file is unknown.
type File struct {
	// ID is the result of [FileID]. Only the ID proves which database the file is.
	ID string
	// Path is the file's path, or the end of it, as the application sees it. It differs from the node's path if the
	// two run in different containers, so the node uses it only to guess the database's name.
	Path string
}

// DiffersFrom reports whether f is known to be another file than the one with the given ID.
func (f File) DiffersFrom(id string) bool { return f.ID != "" && id != "" && f.ID != id }

type fileKey struct{}

// WithFile returns a context for confirming a commit to the given file.
func WithFile(ctx context.Context, f File) context.Context {
	return context.WithValue(ctx, fileKey{}, f)
}

// FileOf returns the file that was passed to [WithFile], or the zero value.
func FileOf(ctx context.Context) File {
	f, _ := ctx.Value(fileKey{}).(File)
	return f
}

// EmbeddedDriver is a driver for one database of a node in the same process. It lets the driver wrapper learn the
// node's role without an exported option.
type EmbeddedDriver struct {
	driver.Driver
	// Primary reports whether the node is primary. Otherwise, its database is fenced.
	Primary func() bool
}
