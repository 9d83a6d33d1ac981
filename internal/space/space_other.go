//go:build !linux

package space

import "errors"

func available(string) (int64, error) { return 0, errors.ErrUnsupported }
