// Package finding classifies the text of SQLite's findings. It needs no SQLite, so that client-only builds can give advice.
package finding

import "strings"

const indexCountPrefix = "wrong # of entries in index "

// IsIndexCount reports whether text starts with the finding that an index has more or fewer entries than its table has
// rows. Either of the two can be wrong.
//
// SQLite counts both in its b-tree walk, and skips partial indexes, so the finding depends on no collation or function.
func IsIndexCount(text string) bool { return strings.HasPrefix(text, indexCountPrefix) }

// IndexCount returns the finding that [IsIndexCount] recognizes, for the named index.
func IndexCount(index string) string { return indexCountPrefix + index }
