package extension

import (
	"slices"
	"strings"
)

// settingsPrefix starts the SQL comment in which lsnode.so sends the calling connection's settings, as in
//
//	/*lsnode:PRAGMA foreign_keys=OFF;PRAGMA recursive_triggers=ON;*/INSERT …
const settingsPrefix = "/*lsnode:"

// archiveSetting means that the caller's durability level is "archive". It is meant for the node, not for SQLite.
const archiveSetting = "PRAGMA lsnode_commit_waits=archive"

// knownSettings lists the pragmas that lsnode.so may send after settingsPrefix. It must match exec.c.
var knownSettings = []string{
	"PRAGMA foreign_keys=ON",
	"PRAGMA foreign_keys=OFF",
	"PRAGMA recursive_triggers=ON",
	"PRAGMA ignore_check_constraints=ON",
	"PRAGMA legacy_alter_table=ON",
	"PRAGMA case_sensitive_like=ON",
	archiveSetting,
}

// cutSettings splits the text of an exec request into the caller's pragma settings and the statement. The
// settings are optional, because older versions of lsnode.so send none. Unknown settings, which a newer
// version may send, are dropped.
func cutSettings(text string) (pragmas []string, sql string) {
	rest, hasPrefix := strings.CutPrefix(text, settingsPrefix)
	comment, sql, closed := strings.Cut(rest, "*/")
	if !hasPrefix || !closed {
		return nil, text
	}
	for pragma := range strings.SplitSeq(comment, ";") {
		if slices.Contains(knownSettings, pragma) && !slices.Contains(pragmas, pragma) {
			pragmas = append(pragmas, pragma)
		}
	}
	return pragmas, sql
}
