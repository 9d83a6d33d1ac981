package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/lsnode/lsnode/archive/store"
)

// errUnsorted means that Azure returned a listing out of key order. Accounts with a hierarchical namespace list
// "a/b" before "a-b", although "-" sorts before "/". No such pair of names occurs within one database's
// directory.
var errUnsorted = errors.New("the service does not list blobs in name order; " +
	"use a storage account without a hierarchical namespace (Data Lake)")

// List implements [store.Store]. Each request returns up to 5000 objects.
//
// Since API version 2026-02-06, the startFrom query parameter sets where a listing begins. Azure's
// documentation is inconsistent about whether the value is a full name or relative to the prefix. Older
// services and emulators ignore the parameter. List therefore uses it only once probeStartFrom has confirmed
// that it works. Until then, List reads from the beginning and discards the unwanted keys.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, nil, func(yield func(store.Object, error) bool) error {
		l := listing{prefix: prefix, delimited: delimited}
		if s.startFromWorks[l.form()].Load() {
			l.from = l.startKey(after)
		}
		last, seen, skipped := "", 0, 0
		for page, err := range s.pages(ctx, l) {
			if err != nil {
				return err
			}
			for _, o := range page {
				if o.Key == last && strings.HasSuffix(last, "/") {
					// Skip a repeated directory prefix. The service lists it again if the previous page ended
					// among its blobs.
					continue
				}
				if o.Key <= last {
					return fmt.Errorf("%s comes after %s: %w", o.Key, last, errUnsorted)
				}
				last = o.Key
				seen++
				if o.Key <= after {
					skipped++
				} else if !yield(o, nil) {
					return nil
				}
			}
		}
		if skipped > 0 && seen > 1 && l.from == "" {
			s.probeStartFrom(ctx, l, last)
		}
		return nil
	})
}

// listing holds the parameters of a list request.
type listing struct {
	prefix    string
	delimited bool
	from      string // first key to return; "" starts at the beginning of the prefix
	limit     int32  // maximum objects per page; 0 uses the service's default
}

// The form method returns 0 for a flat listing and 1 for a delimited one. The result is an index into
// Store.startFromWorks, which records for each kind of listing whether the server supports the startFrom query
// parameter.
func (l listing) form() int {
	if l.delimited {
		return 1
	}
	return 0
}

// startKey returns the name at which a listing can start without missing any key after the given one. The
// result "" means the beginning. For a delimited listing, a key inside a subdirectory yields the subdirectory's
// name.
func (l listing) startKey(after string) string {
	rest, ok := strings.CutPrefix(after, l.prefix)
	if !ok {
		return ""
	}
	if l.delimited {
		rest, _, _ = strings.Cut(rest, "/")
	}
	if rest == "" {
		return ""
	}
	return l.prefix + rest
}

// probeStartFrom tests whether the service honors the startFrom query parameter. It requests a listing that
// starts at key, and checks that key is the first result. If so, later listings use the parameter.
//
// The key must exist. It must not be the first under the prefix, or a service that ignores the parameter would
// pass too.
//
// A service might also misread startFrom as relative to the prefix. The test is skipped if such a service could
// still return key first.
func (s *Store) probeStartFrom(ctx context.Context, l listing, key string) {
	l.from, l.limit = l.startKey(key), 1
	if l.from != key || strings.TrimPrefix(key, l.prefix) >= s.name(key) {
		return
	}
	for page, err := range s.pages(ctx, l) {
		if err == nil && len(page) > 0 && page[0].Key == key {
			s.startFromWorks[l.form()].Store(true)
		}
		return
	}
}

// pages iterates over the pages of a listing. Each page holds objects and common prefixes in key order.
func (s *Store) pages(ctx context.Context, l listing) iter.Seq2[[]store.Object, error] {
	return func(yield func([]store.Object, error) bool) {
		prefix, delimiter := s.name(l.prefix), ""
		o := &container.ListBlobsHierarchyOptions{Prefix: &prefix}
		if l.delimited {
			delimiter = "/"
		}
		if l.limit > 0 {
			o.MaxResults = &l.limit
		}
		if l.from != "" {
			ctx = context.WithValue(ctx, startFrom{}, s.name(l.from))
		}
		for pager := s.client.NewListBlobsHierarchyPager(delimiter, o); pager.More(); {
			page, err := pager.NextPage(ctx)
			if err == nil && page.Segment == nil {
				err = errors.New("the response is not a blob listing; check that the endpoint is an Azure Blob Storage endpoint")
			}
			if err != nil {
				yield(nil, s.classify(err))
				return
			}
			if !yield(s.entries(page.Segment), nil) {
				return
			}
			if err := context.Cause(ctx); err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

func (s *Store) entries(page *container.BlobHierarchyListSegment) []store.Object {
	own := s.name("")
	all := make([]store.Object, 0, len(page.BlobItems)+len(page.BlobPrefixes))
	for _, b := range page.BlobItems {
		key := strings.TrimPrefix(deref(b.Name), own)
		if b.Properties == nil || strings.HasSuffix(key, "/") || deref(b.Properties.ResourceType) == "directory" {
			continue // Skip directories and the placeholder blobs that tools create for empty directories.
		}
		all = append(all, store.Object{Key: key, Size: deref(b.Properties.ContentLength),
			Modified: deref(b.Properties.LastModified)})
	}
	for _, p := range page.BlobPrefixes {
		all = append(all, store.Object{Key: strings.TrimPrefix(deref(p.Name), own)})
	}
	slices.SortFunc(all, func(a, b store.Object) int { return cmp.Compare(a.Key, b.Key) })
	return all
}

// startFrom is the context key for the blob name at which a listing starts.
type startFrom struct{}

// listPolicy is an SDK middleware that corrects the query of list requests. It adds the startFrom parameter,
// which the SDK accepts as an option but does not send. It also removes an empty delimiter parameter.
type listPolicy struct{}

// Do implements [policy.Policy].
func (listPolicy) Do(r *policy.Request) (*http.Response, error) {
	q := r.Raw().URL.Query()
	if q.Get("comp") != "list" {
		return r.Next()
	}
	if q.Get("delimiter") == "" {
		q.Del("delimiter")
	}
	if from, ok := r.Raw().Context().Value(startFrom{}).(string); ok {
		q.Set("startFrom", from)
	}
	r.Raw().URL.RawQuery = strings.ReplaceAll(q.Encode(), "+", "%20")
	return r.Next()
}
