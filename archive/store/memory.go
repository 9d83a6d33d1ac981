package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

var _ Store = (*Memory)(nil)

// Memory is an in-memory store for tests, with fault injection. It uses the same key layout as S3.
type Memory struct {
	observer Observer
	faults   faults

	mu      sync.Mutex
	objects map[string]memoryObject
	keys    []string // of objects, sorted, so that a page of a listing does not visit every object
}

type memoryObject struct {
	content  []byte // Never modified in place, so readers can share it.
	meta     Meta
	modified time.Time
	version  string // computed once, because an object can be large
}

// NewMemory returns an empty store; observer may be nil.
func NewMemory(observer Observer) *Memory {
	return &Memory{observer: observer, objects: make(map[string]memoryObject)}
}

// Inject replaces the set of injected faults. If several faults apply to a call, the first is used.
func (m *Memory) Inject(faults ...Fault) { m.faults.set(faults) }

// Keys returns all keys in ascending order. It bypasses the observer and injected faults.
func (m *Memory) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]string(nil), m.keys...)
}

// Corrupt overwrites an object's content directly and leaves its metadata unchanged. If content is nil, it
// removes the object. It does nothing if the object does not exist.
func (m *Memory) Corrupt(key string, content []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, ok := m.objects[key]
	if !ok || content == nil {
		m.removeLocked(key)
		return
	}
	o.content, o.version = bytes.Clone(content), versionOf(content)
	m.objects[key] = o
}

// Put implements [Store].
func (m *Memory) Put(ctx context.Context, key string, body Body, meta Meta) (err error) {
	if err := cmp.Or(CheckKey(key), CheckMeta(meta)); err != nil {
		return err
	}
	defer m.startObserving(KindPut, &err)(body.Size(), 0)
	fault, err := m.applyFault(ctx, KindPut, key)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	content := make([]byte, body.Size())
	if n, err := body.ReadAt(content, 0); err != nil && (err != io.EOF || n < len(content)) {
		return fmt.Errorf("put %s: read body: %w", key, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.objects[key]; ok {
		return fmt.Errorf("put %s: %w", key, ErrExists)
	}
	m.setLocked(key, memoryObject{content: content, meta: maps.Clone(meta), modified: time.Now(), version: versionOf(content)})
	return fault.Lost
}

// Replace implements [Store].
func (m *Memory) Replace(ctx context.Context, key, version string, content []byte, meta Meta) (_ string, err error) {
	if err := cmp.Or(CheckKey(key), CheckReplace(content), CheckMeta(meta)); err != nil {
		return "", err
	}
	defer m.startObserving(KindPut, &err)(int64(len(content)), 0)
	fault, err := m.applyFault(ctx, KindPut, key)
	if err != nil {
		return "", fmt.Errorf("replace %s: %w", key, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old, ok := m.objects[key]
	if ok != (version != "") || ok && old.version != version {
		return "", fmt.Errorf("replace %s: %w", key, ErrChanged)
	}
	o := memoryObject{content: bytes.Clone(content), meta: maps.Clone(meta), modified: time.Now(), version: versionOf(content)}
	m.setLocked(key, o)
	if fault.Lost != nil {
		return "", fault.Lost
	}
	return o.version, nil
}

// Get implements [Store].
func (m *Memory) Get(ctx context.Context, key string, offset, length int64) (_ io.ReadCloser, _ Object, err error) {
	if err := cmp.Or(CheckKey(key), CheckRange(offset)); err != nil {
		return nil, Object{}, err
	}
	var size int64
	defer func(start time.Time) { m.observer.Observe(KindGet, 0, size, start, err) }(time.Now())
	fault, err := m.applyFault(ctx, KindGet, key)
	if err != nil {
		return nil, Object{}, fmt.Errorf("get %s: %w", key, err)
	}
	o, err := m.find(key)
	if err != nil {
		return nil, Object{}, fmt.Errorf("get %s: %w", key, err)
	}
	content := o.content[min(offset, int64(len(o.content))):]
	if length >= 0 {
		content = content[:min(length, int64(len(content)))]
	}
	size = int64(len(content))
	r := &memoryReader{ctx: ctx, rest: content}
	if fault.Cut > 0 && fault.Cut <= size {
		r.rest, r.end = content[:fault.Cut-1], io.ErrUnexpectedEOF
	}
	return r, o.describe(key), nil
}

// Stat implements [Store].
func (m *Memory) Stat(ctx context.Context, key string) (_ Object, err error) {
	if err := CheckKey(key); err != nil {
		return Object{}, err
	}
	defer m.startObserving(KindHead, &err)(0, 0)
	if _, err := m.applyFault(ctx, KindHead, key); err != nil {
		return Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	ReportServerTime(ctx, time.Now())
	o, err := m.find(key)
	if err != nil {
		return Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	return o.describe(key), nil
}

// List implements [Store].
func (m *Memory) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[Object, error] {
	const page = 1000
	return Listing(prefix, nil, func(yield func(Object, error) bool) error {
		for {
			objects, err := m.page(ctx, prefix, after, delimited, page)
			for _, o := range objects {
				if !yield(o, nil) {
					return nil
				}
				after = o.Key
			}
			if err != nil || len(objects) < page {
				return err
			}
		}
	})
}

// page returns one page of a listing, which counts as one request.
func (m *Memory) page(ctx context.Context, prefix, after string, delimited bool,
	limit int) (objects []Object, err error) {
	defer m.startObserving(KindList, &err)(0, 0)
	if _, err := m.applyFault(ctx, KindList, prefix); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	first, _ := slices.BinarySearch(m.keys, max(prefix, after))
	last := after
	for _, key := range m.keys[first:] {
		if !strings.HasPrefix(key, prefix) || len(objects) == limit {
			break
		}
		entry := Object{Key: key}
		if dir, _, below := strings.Cut(key[len(prefix):], "/"); below && delimited {
			entry.Key = prefix + dir + "/"
		} else {
			entry.Size, entry.Modified = int64(len(m.objects[key].content)), m.objects[key].modified
		}
		if entry.Key <= last {
			continue
		}
		objects, last = append(objects, entry), entry.Key
	}
	return objects, nil
}

// Delete implements [Store].
func (m *Memory) Delete(ctx context.Context, keys ...string) (err error) {
	if err := CheckKeys(keys); err != nil {
		return err
	}
	defer m.startObserving(KindDelete, &err)(0, 0)
	fault, err := m.applyFault(ctx, KindDelete, keys...)
	if err != nil {
		return fmt.Errorf("delete objects: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range keys {
		m.removeLocked(key)
	}
	return fault.Lost
}

func (m *Memory) setLocked(key string, o memoryObject) {
	m.objects[key] = o
	if i, found := slices.BinarySearch(m.keys, key); !found {
		m.keys = slices.Insert(m.keys, i, key)
	}
}

func (m *Memory) removeLocked(key string) {
	delete(m.objects, key)
	if i, found := slices.BinarySearch(m.keys, key); found {
		m.keys = slices.Delete(m.keys, i, i+1)
	}
}

// URL implements [Store].
func (m *Memory) URL() string { return "memory:" }

// Directory implements [Store].
func (m *Memory) Directory() bool { return false }

// applyFault returns the injected fault that matches a call, after waiting for the fault's Delay. The error
// is the context's cause if ctx is canceled, and otherwise the fault's Err. The caller must abort on an
// error.
func (m *Memory) applyFault(ctx context.Context, kind Kind, keys ...string) (Fault, error) {
	fault := m.faults.match(kind, keys...)
	if fault.Delay > 0 {
		select {
		case <-time.After(fault.Delay):
		case <-ctx.Done():
		}
	}
	if err := context.Cause(ctx); err != nil {
		return fault, err
	}
	return fault, fault.Err
}

func (m *Memory) startObserving(kind Kind, err *error) func(sent, received int64) {
	start := time.Now()
	return func(sent, received int64) { m.observer.Observe(kind, sent, received, start, *err) }
}

func (m *Memory) find(key string) (memoryObject, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, ok := m.objects[key]
	if !ok {
		return memoryObject{}, ErrNotFound
	}
	return o, nil
}

func versionOf(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

func (o memoryObject) describe(key string) Object {
	meta := maps.Clone(o.meta)
	return Object{Key: key, Size: int64(len(o.content)), Modified: o.modified, Version: o.version, Meta: meta}
}

// memoryReader reads one object and can fail partway to simulate a broken connection.
type memoryReader struct {
	ctx  context.Context
	rest []byte
	end  error // error to return after the last byte; nil means io.EOF
}

func (r *memoryReader) Read(p []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	if len(r.rest) == 0 {
		return 0, cmp.Or(r.end, io.EOF)
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *memoryReader) Close() error { return nil }
