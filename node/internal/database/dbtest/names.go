package dbtest

import "strings"

// Hostile are names that lead elsewhere where they become part of a path, or that
// mean something to a shell, a terminal or a log.
var Hostile = []string{
	"", ".", "..", "../x", "../../etc/cron.d/x", "/etc/passwd", "x/../../y", `..\x`, "x\x00y", "x\ny", "x\x1b[2J", "x y",
	"$(id)", "~", "-/x",
	strings.Repeat("x", 65), strings.Repeat("../", 1000) + "x", "ü", "ｘ", "x\u202ey", "\xff\xfe", "﹒﹒/x", "%2e%2e", "x;y",
	"x?y", "x#y",
}
