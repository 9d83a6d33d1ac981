//go:build linux

package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// serviceDropIn parses a drop-in that has the given lines in its section [Service].
func serviceDropIn(name, lines string) DropIns { return parseDropIn(name, "[Service]\n"+lines) }

func TestDropInsCountOnlyTheServiceSection(t *testing.T) {
	for text, want := range map[string]string{
		"A=1":                                   "",
		"A=1\n[Service]\nB=2":                   "B",
		"[Unit]\nA=1":                           "",
		"[service]\nA=1":                        "",
		"# [Service]\nA=1":                      "",
		"[Service]\nA=1\n[Unit]\nB=2":           "A",
		"[Unit]\nA=1\n [Service] \nB=2":         "B",
		"[Unit]\nA=1 \\\n[Service]\nB=2":        "",
		"\ufeff[Service]\r\nA=1\r\nB=2":         "AB",
		"[Service]\r# caf\xe9\rA=1 \\\rC=3\rB=": "AB",
	} {
		dir := t.TempDir()
		testenv.Must(t, os.WriteFile(filepath.Join(dir, "override.conf"), []byte(text), 0o600))
		got := ""
		for _, d := range ReadDropIns(dir) {
			got += d.Key
		}
		if got != want {
			t.Errorf("%q sets the keys %q, want %q", text, got, want)
		}
	}
}

func TestLineBreakInADirectoryNeverReachesTheUnit(t *testing.T) {
	for _, dir := range []string{"/opt/a\nNice=19\n#", "/opt/a\rNice=19\r#"} {
		for _, needs := range []Needs{{Strict: true, Writes: []string{dir}}, {Strict: true, Extra: []string{dir}}, {Extra: []string{dir}}} {
			if err := needs.Check(); (err != nil) != needs.Strict {
				t.Errorf("%+v: Check() = %v, want an error: %t", needs, err, needs.Strict)
			}
			text := Sandbox(needs) + AfterMounts([]string{dir})
			if strings.Contains(text, "\nNice") || strings.Contains(text, "\r") {
				t.Errorf("a part of %q is a line in %q", dir, text)
			}
		}
	}
}
