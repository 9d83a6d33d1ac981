//go:build !linux

package dir

import "os"

// tails caches nothing on this platform.
type tails struct{}

// The names method reads the entry names of the open directory f. It omits metadata files and names that sort
// before the last argument.
func (*tails) names(f *os.File, _, from string) ([]string, error) {
	names, _, err := scan(f, from)
	return names, err
}
