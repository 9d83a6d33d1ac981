package api

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
)

// tokenShape matches a cluster token or an HTTP token, even a truncated one, but not a name such as "lsn1-token".
var tokenShape = regexp.MustCompile(`(?i)ls[nh]1-[a-z0-9]{20,}`)

// hideTokenInPath returns the error of opening a token file. If the path is itself a token, it returns an error
// without the path, because errors end up in logs.
func hideTokenInPath(path string, err error) error {
	if _, fromSystem := errors.AsType[*fs.PathError](err); !fromSystem || !tokenShape.MatchString(path) {
		return err
	}
	return fmt.Errorf("the file's name looks like a token: %w; save the token in a file, and pass that file's path", errors.Unwrap(err))
}
