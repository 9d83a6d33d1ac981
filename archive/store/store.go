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

// Sentinel errors. A store's errors wrap one of these where it applies. Any other error may be temporary
// and is worth retrying later.
var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("object does not exist")
	// ErrExists means that the object to be created already exists.
	ErrExists = errors.New("object already exists")
	// ErrChanged means that the object no longer has the expected version.
	ErrChanged = errors.New("object was modified concurrently")
	// ErrDenied means that the credentials are missing, were rejected or lack permission, or that a policy of
	// the store forbids the operation.
	ErrDenied = errors.New("the store denies access")
	// ErrOutage means that a request got no response, or that the store or its gateway is failing.
	ErrOutage = errors.New("the store is unavailable")
	// ErrNoBucket means that the bucket or container does not exist.
	ErrNoBucket = errors.New("bucket does not exist")
	// ErrNotMounted means that the store's directory is missing or does not hold the archive, for example
	// because its disk is not mounted. Objects that appear to be missing may still exist.
	ErrNotMounted = errors.New("the archive directory is empty or missing; check that its disk is mounted; " +
		`if the disk was replaced by an empty one, run "lsnode snapshot DB --new-disk" on the primary`)
	// ErrUnconditional means that the store accepts conditional writes but ignores the condition. Such a store
	// must not be used.
	ErrUnconditional = errors.New("the store ignores conditions on writes (If-None-Match, If-Match)")
	// ErrKey means that a key, prefix, metadata, offset or size is invalid. It normally indicates a bug in the
	// caller. The operation has had no effect.
	ErrKey = errors.New("invalid object key, metadata or range")
	// ErrSealed means that the object is encrypted and no available key decrypts it.
	ErrSealed = errors.New("the object is encrypted and none of the provided private keys decrypts it; " +
		"pass a matching key file with --identity (--archive-identity for a node)")
	// ErrDamaged means that an encrypted object was corrupted, altered or replaced with plaintext.
	ErrDamaged = errors.New("the encrypted object is damaged or was altered")
)

// BusyError reports that the store is throttling requests, overall or for one object, and that the caller
// should retry later.
type BusyError struct {
	After time.Duration // delay requested by the store; 0 if it gave none
	Err   error
}

// Error implements error.
func (e *BusyError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *BusyError) Unwrap() error { return e.Err }

// Pause sleeps for a random time between d/2 and d, for use before a retry. If ctx is canceled first, it
// returns the cause.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d/2 + rand.N(d/2+1)):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Meta is the metadata stored with an object. Keys consist of lower-case letters, digits and hyphens. Values
// are printable ASCII without leading or trailing spaces. The total size is limited to 2 KiB.
type Meta map[string]string

// MetaTime is the metadata key for the time of a segment's last commit. The value is RFC 3339 with
// nanoseconds. Litestream v0.5 uses the same key and format on S3.
const MetaTime = "litestream-timestamp"

// Object describes an object.
type Object struct {
	Key  string
	Size int64
	// Modified is the time of the write. On S3 and Azure it comes from the server's clock. In a directory the
	// writer sets it, and Put uses the time under the metadata key [MetaTime] if there is one.
	Modified time.Time
	// Version is an opaque value, such as an ETag, that changes when the content changes. Pass it to Replace to
	// overwrite only this version. List may leave it empty.
	Version string
	Meta    Meta // List may leave it nil
}

// Query encodes the parameters as a URL query, omitting those with empty values.
func Query(parameters map[string]string) string {
	q := url.Values{}
	for name, value := range parameters {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q.Encode()
}

// Body is the content of an object to upload. It can be reread when a request is retried.
type Body interface {
	io.ReaderAt
	Size() int64
}

// Bytes returns a Body that reads from b.
func Bytes(b []byte) Body { return bytes.NewReader(b) }

// Store holds objects under keys. A key consists of segments of [A-Za-z0-9._-] joined by "/"; see [CheckKey].
// A key must not also be the parent directory of other keys, because a file system could not hold both.
//
// All methods are safe for concurrent use and return when ctx is canceled. Stores that use a network retry
// transient failures with backoff, within the limits set by their options.
type Store interface {
	// Put creates an object. When Put returns nil, the object is durable and visible together with its
	// metadata. After an error the object is either complete or absent.
	//
	// ErrExists means that the key already exists. This call may have created it, if a response was lost and
	// the request was retried.
	Put(ctx context.Context, key string, body Body, meta Meta) error

	// Replace writes an object of at most 1 MiB and replaces all its metadata, provided that the object still
	// has the given version. An empty version requires that the object does not exist. On success the write is
	// durable and Replace returns the new version.
	//
	// ErrChanged means that the object had a different version. The cause may be this call's own write, if a
	// response was lost and the request was retried.
	Replace(ctx context.Context, key, version string, content []byte, meta Meta) (string, error)

	// Get returns a reader for length bytes of an object starting at offset. A negative length reads to the
	// end. The returned Object describes the entire object. If the object is shorter than offset+length, the
	// reader ends early without an error. A store that uses a network resumes an interrupted read
	// automatically. The read fails with ErrChanged if the object has changed in the meantime.
	Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, Object, error)

	// Stat returns an object's attributes and metadata.
	Stat(ctx context.Context, key string) (Object, error)

	// List iterates in ascending key order over the objects whose keys start with prefix. It skips keys that
	// are less than or equal to the "after" argument. It fetches results incrementally. Iteration stops after
	// an error.
	//
	// If delimited is set, keys that contain a "/" after the prefix are grouped like files in a subdirectory.
	// Each common prefix, up to and including that "/", is yielded once as an Object with only Key set.
	List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[Object, error]

	// Delete removes objects. Deleting an object that does not exist is not an error.
	Delete(ctx context.Context, keys ...string) error

	// URL returns the store's location for display. It contains no secrets.
	URL() string

	// Directory reports whether the store is a local or remote file system directory, for which the archive
	// uses Litestream's directory layout.
	Directory() bool
}
