package storeurl

import (
	"net/url"
	"slices"
	"strings"
)

// parameter names an allowed query parameter and the variable that receives its value.
type parameter struct {
	name string
	to   *string
}

// parseQuery copies the value of each known query parameter of u into that parameter's variable. It rejects
// unknown and repeated parameters. If an unknown parameter looks like a credential, the error includes the hint
// argument.
func parseQuery(u *url.URL, hint string, known ...parameter) error {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return urlError("cannot parse the parameters; encode special characters as %%XX")
	}
	names := make([]string, len(known))
	for i, p := range known {
		if len(query[p.name]) > 1 {
			return urlError("parameter %s is specified twice", p.name)
		}
		*p.to, names[i] = query.Get(p.name), p.name
		delete(query, p.name)
	}
	last := len(names) - 1
	for name := range query {
		if looksSecret(name) {
			return urlError("parameter %s would expose credentials in the URL; %s", name, hint)
		}
		return urlError("unknown parameter %s; the supported parameters are %s and %s", name, strings.Join(names[:last], ", "),
			names[last])
	}
	return nil
}

// looksSecret reports whether a parameter's name suggests that its value is a secret.
func looksSecret(name string) bool {
	return slices.ContainsFunc([]string{"key", "secret", "token", "password", "credential", "signature"},
		func(word string) bool { return strings.Contains(strings.ToLower(name), word) })
}
