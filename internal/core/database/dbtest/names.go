package dbtest

import "strings"

// Hostile lists database names that must be rejected: they escape a directory when used in a path, have
// special meaning to a shell, terminal or log, or are otherwise invalid.
var Hostile = []string{
	"", ".", "..", "../x", "../../etc/cron.d/x", "/etc/passwd", "x/../../y", `..\x`, "x\x00y", "x\ny", "x\x1b[2J", "x y",
	"$(id)", "~", "-/x",
	strings.Repeat("x", 65), strings.Repeat("../", 1000) + "x", "ü", "ｘ", "x\u202ey", "\xff\xfe", "﹒﹒/x", "%2e%2e", "x;y",
	"x?y", "x#y",
}
