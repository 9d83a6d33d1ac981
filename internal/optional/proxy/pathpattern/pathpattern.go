// Package pathpattern implements the patterns of the proxy's routing flags, such as --proxy-always-primary.
package pathpattern

import (
	"fmt"
	"slices"
	"strings"
)

// Match reports whether pattern matches the entire path. "*" matches any text, including slashes.
func Match(pattern, path string) bool {
	parts := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(path, parts[0])
	if !ok || len(parts) == 1 {
		return ok && rest == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		i := strings.Index(rest, part)
		if i < 0 {
			return false
		}
		rest = rest[i+len(part):]
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}

// covers reports whether outer matches every path that inner matches. It matches inner as a text, whose stars only the
// stars of outer can match. Every path starts with a slash, so "/*" covers all patterns.
func covers(outer, inner string) bool { return outer == "/*" || Match(outer, inner) }

// CanceledReplicaPaths returns a warning for each pattern of --proxy-always-primary that leaves a pattern of
// --proxy-replica-paths without effect. An exception for a part of a replica path causes no warning.
func CanceledReplicaPaths(alwaysPrimary, replicaPaths []string) (warnings []string) {
	for _, outer := range alwaysPrimary {
		canceled := slices.DeleteFunc(slices.Clone(replicaPaths), func(inner string) bool { return !covers(outer, inner) })
		if len(canceled) > 0 {
			warnings = append(warnings, fmt.Sprintf("--proxy-always-primary %q takes precedence over --proxy-replica-paths %q, "+
				"so no follower serves those paths; remove one of the two. Unlisted paths go to the primary anyway, "+
				"and --proxy-always-primary '' clears that flag", outer, strings.Join(canceled, ",")))
		}
	}
	return warnings
}
