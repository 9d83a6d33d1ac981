//go:build !linux

package dir

import "os"

// tails caches nothing on this platform.
type tails struct{}

// names returns the names in the open directory f that may be needed by a listing that starts at the name
// from.
func (*tails) names(f *os.File, _, from string) ([]string, error) {
	names, _, err := scan(f, from)
	return names, err
}
