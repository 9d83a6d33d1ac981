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

// errDisorder is what an account with a hierarchical namespace does: it sorts folder by folder.
var errDisorder = errors.New("the service does not list in the order of names: lsnode needs a storage account without hierarchical namespace (Data Lake)")

// List implements [store.Store]. One request brings up to 5000 objects.
//
// The service has a parameter for where a list begins, startFrom, since its version 2026-02-06. Its
// descriptions differ in whether that is a whole name or one below the prefix, and older
// services, or what stands in for one, ignore it. So a list is read from its beginning until an answer has shown that
// the parameter does what is wanted, see learn.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, nil, func(yield func(store.Object, error) bool) error {
		l := listing{prefix: prefix, delimited: delimited}
		if s.starts[l.form()].Load() {
			l.from = l.within(after)
		}
		last, seen, skipped := "", 0, 0
		for page, err := range s.pages(ctx, l) {
			if err != nil {
				return err
			}
			for _, o := range page {
				if o.Key <= last {
					return fmt.Errorf("%s comes after %s: %w", o.Key, last, errDisorder)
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
			s.learn(ctx, l, last)
		}
		return nil
	})
}

// listing is what is asked for.
type listing struct {
	prefix    string
	delimited bool
	from      string // the first key; "": that of the prefix
	most      int32  // objects; 0: as many as there are
}

// form is the listing's place in [Store.starts].
func (l listing) form() int {
	if l.delimited {
		return 1
	}
	return 0
}

// within returns where a listing of what is above a key may begin, or "". With folders only
// one level below the prefix can be named.
func (l listing) within(after string) string {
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

// learn asks for a list that begins with a key which is there, and is not the first one. If
// the answer begins with it, the parameter is known, and is a whole name: were it one below the prefix,
// the list would begin with a name that has the prefix twice. That is above the key, unless the key's
// own part is above the prefix: then the answer would not tell.
func (s *Store) learn(ctx context.Context, l listing, key string) {
	l.from, l.most = l.within(key), 1
	if l.from != key || strings.TrimPrefix(key, l.prefix) >= s.name(key) {
		return
	}
	for page, err := range s.pages(ctx, l) {
		if err == nil && len(page) > 0 && page[0].Key == key {
			s.starts[l.form()].Store(true)
		}
		return
	}
}

// pages returns the answers to a listing, each with its objects and folders in the order of their keys.
func (s *Store) pages(ctx context.Context, l listing) iter.Seq2[[]store.Object, error] {
	return func(yield func([]store.Object, error) bool) {
		prefix, delimiter := s.name(l.prefix), ""
		o := &container.ListBlobsHierarchyOptions{Prefix: &prefix}
		if l.delimited {
			delimiter = "/"
		}
		if l.most > 0 {
			o.MaxResults = &l.most
		}
		if l.from != "" {
			ctx = context.WithValue(ctx, startFrom{}, s.name(l.from))
		}
		for pager := s.client.NewListBlobsHierarchyPager(delimiter, o); pager.More(); {
			page, err := pager.NextPage(ctx)
			if err == nil && page.Segment == nil {
				err = errors.New("the answer is no list: is the endpoint one of Azure Blob Storage?")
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
			continue // a folder, or what tools put for an empty one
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

// startFrom is the key in a context of the name with which a list begins.
type startFrom struct{}

// lists changes requests for lists: the SDK has options for startFrom and does not send it, and
// sends a delimiter that is empty.
type lists struct{}

// Do implements [policy.Policy].
func (lists) Do(r *policy.Request) (*http.Response, error) {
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
