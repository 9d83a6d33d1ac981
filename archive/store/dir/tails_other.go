//go:build !linux

package dir

import "os"

// tails caches nothing on this platform.
type tails struct{}

// names returns the names in the open directory f that a listing from the given name needs.
func (*tails) names(f *os.File, _, from string) ([]string, error) {
	names, _, err := scan(f, from)
	return names, err
}
