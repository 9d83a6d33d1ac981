// This file lists the kinds of archive store, for help texts and for the handling of the service's environment.

package storeurl

import (
	"slices"
	"strings"
)

// Kind describes one kind of store.
type Kind struct {
	URL     string // the form of its URLs
	Options string // the most common query parameters

	// The store's library reads the environment variables with this prefix, and those with these exact names.
	prefix string
	names  []string
}

// Kinds lists every kind of store.
var Kinds = []Kind{
	{URL: "s3://BUCKET/PREFIX", Options: "?endpoint=…&region=…&path-style=true", prefix: "AWS_"},
	// Other names that start with IDENTITY_ belong to applications.
	{URL: "az://CONTAINER/PREFIX", Options: "?account=NAME", prefix: "AZURE_", names: []string{"IDENTITY_ENDPOINT", "IDENTITY_HEADER"}},
	{URL: "sftp://USER@HOST/DIR", Options: "?key=FILE&known-hosts=FILE"},
	{URL: "file:///DIR"},
}

// ReadsVariable reports whether an environment variable configures this kind of store.
func (k Kind) ReadsVariable(name string) bool {
	return k.prefix != "" && strings.HasPrefix(name, k.prefix) || slices.Contains(k.names, name)
}

// ReadsVariable reports whether an environment variable configures any kind of store.
func ReadsVariable(name string) bool {
	return slices.ContainsFunc(Kinds, func(k Kind) bool { return k.ReadsVariable(name) })
}

// ListKinds describes every kind of store, in the form "a, b or c".
func ListKinds(describe func(Kind) string) string {
	var all []string
	for _, k := range Kinds {
		all = append(all, describe(k))
	}
	return strings.Join(all[:len(all)-1], ", ") + " or " + all[len(all)-1]
}
