package fanout

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/archive/store/open"
)

// Validate says which URLs name no place, or not beside each other: databases of a place inside of
// another one would be taken for the other's.
func Validate(urls []string) (errs []error) {
	var all []open.Location
	for _, url := range urls {
		l, err := open.Parse(url)
		if err != nil {
			errs = append(errs, fmt.Errorf("archive: %w", err))
			continue
		}
		for _, other := range all {
			if within(l, other) || within(other, l) {
				errs = append(errs,
					fmt.Errorf("archive: %s and %s are one place, or one is in the other: name places that are apart", other, l))
			}
		}
		all = append(all, l)
	}
	return errs
}

// within tells whether a place is another one or in it, by their names.
func within(l, other open.Location) bool {
	path, above := strings.Trim(l.Path, "/")+"/", strings.Trim(other.Path, "/")+"/"
	l.Path, other.Path = "", ""
	return l == other && (above == "/" || strings.HasPrefix(path, above))
}
