package ports

import "errors"

// Pair is like [Free] for two consecutive ports, and returns the first.
func Pair() (int, error) {
	for range tries {
		free, err := Free(1)
		if err != nil {
			return 0, err
		}
		next := free[0] + 1
		acquired, err := reserve(next)
		if err != nil {
			return 0, err
		}
		if acquired && next <= last && checkUnused(next) == nil {
			return free[0], nil
		}
	}
	return 0, errors.New("find two consecutive free ports: all attempts have failed")
}
