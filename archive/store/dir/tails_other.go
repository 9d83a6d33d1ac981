//go:build !linux

package dir

import "os"

// tails caches nothing on this platform.
type tails struct{}

// names lists the open directory f. It omits metadata files and names that sort before the from argument.
func (*tails) names(f *os.File, _, from string) ([]string, error) {
	names, _, err := scan(f, from)
	return names, err
}
