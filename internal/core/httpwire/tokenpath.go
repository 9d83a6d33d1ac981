package httpwire

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// tokenComment matches a comment in a line of a token file. A # inside a token does not start one.
var tokenComment = lazyregexp.New(`(^|\s)#.*`)

// lineEndings converts CRLF and CR to LF.
var lineEndings = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// TokenLines yields the line number and content of each line of a token file. It strips comments and surrounding
// white space, and skips lines that are then empty.
func TokenLines(body string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(lineEndings.Replace(body), "\n") {
			line = strings.TrimPrefix(line, "\uFEFF") // from joining files that each have a byte order mark
			if line = strings.TrimSpace(tokenComment.ReplaceAllString(line, "")); line != "" && !yield(i+1, line) {
				return
			}
		}
	}
}

// tokenShape matches a cluster token or an HTTP token, even a truncated one, but not a name such as "lsn1-token".
var tokenShape = lazyregexp.New(`(?i)ls[nh]1-[a-z0-9]{20,}`)

// HideTokenInPath returns the error of opening a token file. If the path is itself a token, it returns an error
// without the path, because errors end up in logs.
func HideTokenInPath(path string, err error) error {
	if _, fromSystem := errors.AsType[*fs.PathError](err); !fromSystem || !tokenShape.MatchString(path) {
		return err
	}
	return fmt.Errorf("the file's name looks like a token: %w; save the token in a file, and pass that file's path", errors.Unwrap(err))
}
