//go:build !linux

package dir

import "os"

// tails caches nothing on this platform.
type tails struct{}

// names returns the entry names that a listing of the open directory f needs. The listing starts at the name
// given in "from"; [files.Wanted] defines which entries it needs.
func (*tails) names(f *os.File, _, from string) ([]string, error) {
	names, _, err := scan(f, from)
	return names, err
}
