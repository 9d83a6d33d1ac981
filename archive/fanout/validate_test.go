package fanout

import (
	"strings"
	"testing"
)

// Validate rejects invalid URLs and destinations that are equal or nested.
func TestValidate(t *testing.T) {
	for urls, good := range map[string]bool{
		"file:///a":                               true,
		"file:///a file:///b":                     true,
		"file:///a file:///ab":                    true,
		"s3://x/a s3://x/b":                       true,
		"s3://x/a s3://x/a?endpoint=http://e":     true,
		"file:///a file:///a/":                    false,
		"file:///a/b file:///a":                   false,
		"s3://x s3://x/b":                         false,
		"file:///a b":                             false,
		"file:///a file:///b file:///c file:///a": false,
	} {
		if errs := Validate(strings.Fields(urls)); (len(errs) == 0) != good {
			t.Errorf("%s: %v", urls, errs)
		}
	}
}
