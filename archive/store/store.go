package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"math/rand/v2"
	"net/url"
	"time"
)

// What a caller branches on. Errors of a store wrap one of these where it
// applies; any other one is worth a retry later.
var (
	// ErrNotFound: there is no such object.
	ErrNotFound = errors.New("object does not exist")
	// ErrExists: the object that should be created is there already.
	ErrExists = errors.New("object exists already")
	// ErrChanged: the object is not the version that should be replaced.
	ErrChanged = errors.New("object was changed meanwhile")
	// ErrDenied: the store refuses these credentials, or what they ask for.
	ErrDenied = errors.New("the store denies access")
	// ErrNoBucket: there is not even what should hold the objects.
	ErrNoBucket = errors.New("bucket does not exist")
	// ErrAway: the directory is not the one in which the objects were, as where a disk is not
	// mounted. What is said to be missing may be there.
	ErrAway = errors.New("the archive's directory is empty or not there: is its disk mounted?")
	// ErrUnconditional: the store takes conditional writes and ignores the
	// condition. Nothing may be kept in it.
	ErrUnconditional = errors.New("the store ignores conditions on writes (If-None-Match, If-Match)")
	// ErrKey: no store takes this key, prefix, metadata, offset or size: a mistake
	// of the caller, and nothing was asked of the store.
	ErrKey = errors.New("not a key, metadata or range that a store takes")
	// ErrSealed: the object is encrypted, and there is no key for it.
	ErrSealed = errors.New("it is encrypted, and no private key that was given opens it: name the file of one that does with --identity, for a node with --archive-identity")
	// ErrDamaged: an encrypted object is not what was put there.
	ErrDamaged = errors.New("it is not what was encrypted")
)

// BusyError says that the store wants to be asked later: it has more requests than it takes, of all
// or of one object.
type BusyError struct {
	After time.Duration // for how long, if the store says so; 0: it does not
	Err   error
}

// Error implements error.
func (e *BusyError) Error() string { return e.Err.Error() }

// Unwrap returns the error that it adds to.
func (e *BusyError) Unwrap() error { return e.Err }

// Pause waits about so long before another attempt, or returns the cause of ctx's end.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d/2 + rand.N(d/2+1)):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Meta is what is kept with an object: keys of lower-case letters, digits and
// hyphens; values of printable ASCII. 2 KiB all together at most.
type Meta map[string]string

// MetaTime is the key of the time to which a segment brings its database, in
// RFC 3339 with nanoseconds: the name and form that Litestream v0.5 uses on S3.
const MetaTime = "litestream-timestamp"

// Object describes an object.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time // when it was written, by the store's clock; in a directory: its MetaTime
	Version  string    // changes with the content, for Replace; may be empty in a List
	Meta     Meta      // nil in a List
}

// Query returns the query of a store's URL, without the parameters that are empty.
func Query(parameters map[string]string) string {
	q := url.Values{}
	for name, value := range parameters {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q.Encode()
}

// Body is what is put: it can be read again when a request has to be repeated.
type Body interface {
	io.ReaderAt
	Size() int64
}

// Bytes is a Body in memory.
func Bytes(b []byte) Body { return bytes.NewReader(b) }

// Store keeps objects under keys: segments of [A-Za-z0-9._-] joined by "/", as
// [CheckKey] has it. What is a key is not also the folder of others: a directory
// could not hold both. All methods may be called at once, and return when ctx ends. They retry what is
// worth it, with backoff and within the bounds of the store's options, before
// they return an error.
type Store interface {
	// Put creates an object. It is durable, and visible whole with its metadata,
	// when Put returns nil; after an error it is there whole or not at all, and
	// ErrExists says that an object of that key was there before, which may be
	// this one if an answer was lost.
	Put(ctx context.Context, key string, body Body, meta Meta) error

	// Replace writes an object of at most 1 MiB, with this metadata and no other, if its version is still the given
	// one; "" means that it must not exist. It returns the new version. ErrChanged
	// says that it was another one, which may be this one's content if an answer
	// was lost. Durable on return.
	Replace(ctx context.Context, key, version string, content []byte, meta Meta) (string, error)

	// Get opens length bytes of an object from an offset on; a length below zero
	// means to its end. The description is of the whole object. An object shorter
	// than offset+length is not an error: the reader just ends. A read that breaks
	// off is resumed where it was; if the object has changed meanwhile it ends
	// with ErrChanged.
	Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, Object, error)

	// Stat describes an object, with its metadata.
	Stat(ctx context.Context, key string) (Object, error)

	// List walks over the objects whose keys begin with prefix and are above
	// after, in ascending order of their keys, from one page of answers after the
	// other. With delimited, keys that have a "/" after the prefix are
	// left out, and what they begin with up to that "/" is listed once, as an
	// Object with only a Key that ends in "/". After an error the walk ends.
	List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[Object, error]

	// Delete removes objects; one that does not exist is not an error.
	Delete(ctx context.Context, keys ...string) error

	// URL returns where the store is, for people, without secrets.
	URL() string

	// Directory tells whether this is a directory in a file system, here or on a
	// server, where folders are laid out as Litestream lays out a directory.
	Directory() bool
}
