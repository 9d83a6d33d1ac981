package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Check verifies that s enforces conditional writes and preserves content and metadata, by writing a probe
// object and deleting it again. The error describes what s lacks. It wraps [ErrUnconditional] if s ignores
// a condition, which would let two writers overwrite each other's objects.
//
// Check costs eight requests on S3. It also deletes probe objects older than an hour, which an interrupted
// check may have left. If the store denies deletes, the small probe objects remain.
func Check(ctx context.Context, s Store) (err error) {
	if err := sweepProbes(ctx, s); err != nil {
		return fmt.Errorf("probe %s: %w", s.URL(), err)
	}
	key := CheckKeyPrefix + time.Now().UTC().Format(probeTime) + "-" + rand.Text()
	defer func() {
		// Clean up even if ctx has been canceled.
		after, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err = errors.Join(err, deleteIfAllowed(after, s, key))
	}()
	if err := probe(ctx, s, key); err != nil {
		return fmt.Errorf("probe %s: %w", s.URL(), adviseEmulation(s, err))
	}
	return nil
}

// adviseEmulation adds the URL parameter to the error of an S3 store that ignores conditions.
func adviseEmulation(s Store, err error) error {
	if errors.Is(err, ErrUnconditional) && strings.HasPrefix(s.URL(), "s3:") {
		return fmt.Errorf("%w; to archive without them, add conditional-writes=false to the URL; see docs/stores.md", err)
	}
	return err
}

// deleteIfAllowed deletes the keys and ignores [ErrDenied], because backup credentials often lack
// permission to delete.
func deleteIfAllowed(ctx context.Context, s Store, keys ...string) error {
	err := s.Delete(ctx, keys...)
	if errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

const probeTime = "20060102T150405"

func sweepProbes(ctx context.Context, s Store) error {
	var old []string
	for o, err := range s.List(ctx, CheckKeyPrefix, "", true) {
		if err != nil {
			return err
		}
		began, _, _ := strings.Cut(strings.TrimPrefix(o.Key, CheckKeyPrefix), "-")
		if at, err := time.Parse(probeTime, began); err == nil && time.Since(at) > time.Hour {
			old = append(old, o.Key)
		}
	}
	if len(old) == 0 {
		return nil
	}
	return deleteIfAllowed(ctx, s, old...)
}

// probe creates an object and then checks that the store rejects a second create, accepts a Replace of the
// current version, and rejects a Replace of a stale version. After each rejection it reads the content back,
// to confirm that the rejected write had no effect.
func probe(ctx context.Context, s Store, key string) error {
	create, replace := "", ""
	if !s.Directory() {
		create, replace = " (a PUT with If-None-Match: *)", " (a PUT with If-Match and its own ETag)"
	}
	meta := Meta{"probe": key}
	if err := s.Put(ctx, key, Bytes([]byte("first")), meta); err != nil && !errors.Is(err, ErrExists) {
		return fmt.Errorf("conditionally create an object%s: %w", create, err)
	}
	err := s.Put(ctx, key, Bytes([]byte("second")), nil)
	if err == nil {
		return fmt.Errorf("a second PUT with If-None-Match: * replaced the object: %w", ErrUnconditional)
	}
	if !errors.Is(err, ErrExists) {
		return err
	}
	o, err := expectContent(ctx, s, key, "first")
	if err != nil {
		return err
	}
	if o.Meta["probe"] != key {
		return fmt.Errorf("the store does not preserve metadata: wrote %v, read %v", meta, o.Meta)
	}
	version, err := s.Replace(ctx, key, o.Version, []byte("third"), nil)
	// If the response was lost, the retried request conflicts with its own first attempt.
	if errors.Is(err, ErrChanged) {
		if now, readErr := expectContent(ctx, s, key, "third"); readErr == nil {
			version, err = now.Version, nil
		}
	}
	if err != nil {
		return fmt.Errorf("conditionally replace an object%s: %w", replace, err)
	}
	_, err = s.Replace(ctx, key, o.Version, []byte("fourth"), nil)
	if err == nil || version == o.Version {
		return fmt.Errorf("a PUT with If-Match and a different ETag replaced the object: %w", ErrUnconditional)
	}
	if !errors.Is(err, ErrChanged) {
		return err
	}
	_, err = expectContent(ctx, s, key, "third")
	return err
}

// expectContent reads the object and returns an error unless its content is want.
func expectContent(ctx context.Context, s Store, key, want string) (Object, error) {
	r, o, err := s.Get(ctx, key, 0, -1)
	if err != nil {
		return Object{}, err
	}
	got, err := io.ReadAll(io.LimitReader(r, 100))
	if err := errors.Join(err, r.Close()); err != nil {
		return Object{}, err
	}
	if string(got) != want {
		return Object{}, fmt.Errorf("a rejected PUT replaced the content: %w", ErrUnconditional)
	}
	return o, nil
}
