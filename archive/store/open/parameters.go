package open

import (
	"net/url"
	"slices"
	"strings"
)

// parameter is one of those that a URL may have after its "?".
type parameter struct {
	name string
	to   *string
}

// parameters reads those of a URL, which has no others. secrets says where these belong.
func parameters(u *url.URL, secrets string, known ...parameter) error {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return wrong("its parameters cannot be parsed; special characters have to be written as %%XX")
	}
	names := make([]string, len(known))
	for i, p := range known {
		if len(query[p.name]) > 1 {
			return wrong("parameter %s is there twice", p.name)
		}
		*p.to, names[i] = query.Get(p.name), p.name
		delete(query, p.name)
	}
	last := len(names) - 1
	for name := range query {
		if secret(name) {
			return wrong("parameter %s: credentials do not belong in it, where everybody sees them: %s", name, secrets)
		}
		return wrong("parameter %s is not known, only %s and %s", name, strings.Join(names[:last], ", "), names[last])
	}
	return nil
}

// secret tells whether a parameter's name sounds as if its value should not be repeated.
func secret(name string) bool {
	return slices.ContainsFunc([]string{"key", "secret", "token", "password", "credential", "signature"},
		func(word string) bool { return strings.Contains(strings.ToLower(name), word) })
}
