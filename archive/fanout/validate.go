package fanout

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/archive/store/storeurl"
)

// Validate returns an error for each invalid URL and for each pair of destinations that are equal or
// nested. The databases of a nested destination would be mistaken for those of the outer one.
func Validate(urls []string) (errs []error) {
	var all []storeurl.Location
	for _, url := range urls {
		l, err := storeurl.Parse(url)
		if err != nil {
			errs = append(errs, fmt.Errorf("archive: %w", err))
			continue
		}
		for _, other := range all {
			if within(l, other) || within(other, l) {
				errs = append(errs,
					fmt.Errorf("archive: %s and %s are the same destination, or one contains the other; "+
						"use separate destinations", other, l))
			}
		}
		all = append(all, l)
	}
	return errs
}

// within reports whether l is equal to or inside other, judging by their URLs only.
func within(l, other storeurl.Location) bool {
	path, parent := strings.Trim(l.Path, "/")+"/", strings.Trim(other.Path, "/")+"/"
	l.Path, other.Path, l.Unconditional = "", "", other.Unconditional
	return l == other && (parent == "/" || strings.HasPrefix(path, parent))
}
