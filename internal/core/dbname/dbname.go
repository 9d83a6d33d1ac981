// Package dbname converts between a file's path in the watched directory and its database name.
//
// A database name appears in URLs, archive paths and file names, so it is limited to what [walstream.ValidName]
// accepts. The elements of the path, without the extension, are joined with "--". An element that would make the
// name invalid or ambiguous is escaped: each offending byte becomes "_" and two hex digits, and the element is
// followed by "---", even at the end of the name.
//
//	acme/app.db              acme--app
//	my_shop/app.db           my_shop--app
//	kim@example.com/app.db   kim_40example.com---app
//	kim@example.com.db       kim_40example.com---
//	xn--bcher-kva/app.db     xn-_2dbcher-kva---app
//
// Versions without escaping reject an element that ends with "-", so no escaped name equals the name that they give
// to a file in a subdirectory. A file at the top level keeps any valid name, even one that looks nested or escaped.
// The marker is long enough that random file names, such as base64 IDs, do not look escaped by chance.
package dbname

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream"
)

const (
	Separator  = "--" // replaces "/"
	MaxNesting = 8    // the greatest number of directories in a path

	escapedSuffix = "-"
)

// Encode returns the database name for the elements of a path, and whether any element had to be escaped.
func Encode(elements []string) (name string, escaped bool, err error) {
	if len(elements) > MaxNesting+1 {
		return "", false, fmt.Errorf("it is more than %d directories deep", MaxNesting)
	}
	parts := slices.Clone(elements)
	for i, element := range elements {
		switch {
		case element == "" || element[0] == '.' || strings.Contains(element, "/"):
			return "", false, fmt.Errorf("%q is not the name of a visible file or directory", element)
		case !utf8.ValidString(element) || strings.ContainsFunc(element, func(r rune) bool { return !unicode.IsPrint(r) }):
			return "", false, errors.New("its path contains unprintable characters; rename it")
		case strings.ContainsFunc(element, needsEscape), len(elements) > 1 && Ambiguous(element):
			parts[i], escaped = escape(element), true
		}
	}
	if name = strings.Join(parts, Separator); escaped && strings.HasSuffix(name, escapedSuffix) {
		name += Separator
	}
	if !walstream.ValidName(name) {
		return "", false, fmt.Errorf("its database name %q would be longer than 64 characters; shorten the path", name)
	}
	return name, escaped, nil
}

// Decode returns the elements of the path that [Encode] converts to name, or nil if there is no such path. No element
// is empty, starts with a dot or contains a slash, so the path cannot leave its directory.
func Decode(name string) (elements []string) {
	for rest := name; rest != ""; {
		var element string
		element, rest, _ = strings.Cut(rest, Separator)
		if after, ok := strings.CutPrefix(rest, escapedSuffix); ok { // the first of three hyphens is the suffix
			element, rest = element+escapedSuffix, after
		}
		if text, ok := strings.CutSuffix(element, escapedSuffix); ok {
			element, _ = url.PathUnescape(strings.ReplaceAll(text, "_", "%")) // "" if malformed, which Encode rejects
		}
		elements = append(elements, element)
	}
	if again, _, err := Encode(elements); err != nil || again != name {
		return nil
	}
	return elements
}

// Escaped reports whether name is the result of escaping a path.
func Escaped(name string) bool {
	_, escaped, _ := Encode(Decode(name))
	return escaped
}

// Ambiguous reports whether an unescaped element could be confused with a separator next to it or inside it.
func Ambiguous(element string) bool {
	return strings.Contains(element, Separator) || strings.HasPrefix(element, "-") || strings.HasSuffix(element, "-")
}

// needsEscape reports whether a database name cannot contain r.
func needsEscape(r rune) bool { return r != '.' && !walstream.ValidName(string(r)) }

// escape returns the escaped form of an element. Apart from its suffix, that form is not [Ambiguous].
func escape(element string) string {
	var b strings.Builder
	for i, c := range []byte(element) {
		if c == '_' || needsEscape(rune(c)) || c == '-' && (i == 0 || i == len(element)-1 || element[i-1] == '-') {
			fmt.Fprintf(&b, "_%02x", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String() + escapedSuffix
}
