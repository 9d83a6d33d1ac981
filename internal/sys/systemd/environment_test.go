package systemd

import (
	"slices"
	"strings"
	"testing"
)

// ParseDotenv handles various quoting styles and line endings. The variables survive a round trip
// through systemd's format.
func TestDotenv(t *testing.T) {
	for text, want := range map[string][]string{
		"":           nil,
		"A=1\nB=x=y": {"A=1", "B=x=y"},
		"\ufeffexport A=1\r\n\r\n# c\r\n B = 2 \r": {"A=1", "B=2"},
		"A=1\rB=2\r":                               {"A=1", "B=2"},
		`A="a\r\n\tb\\r\r"`:                        {"A=a\r\n\tb\\r\r"},
		`A='C:\r\t'` + "\n" + `B=C:\r\t`:           {`A=C:\r\t`, `B=C:\r\t`},
		"#!/bin/sh\nset -a\nexport\tA=\"a b\" # c": {"A=a b"},
		"A=a#b # c\nB= # c\nC=#d\nexport=1":        {"A=a#b", "B=", "C=#d", "export=1"},
		`A='${B} \n "x"'`:                          {`A=${B} \n "x"`},
		`A="\"\\\$\n\d"`:                           {"A=\"\\$\n\\d"},
		"A=\"one\r\nB=two\"\nC=it's C:\\dir":       {"A=one\nB=two", `C=it's C:\dir`},
		"A=/srv\nB=${A}/x\nC=\"$A\"\nD=k$z9$(!":    {"A=/srv", "B=/srv/x", "C=/srv", "D=k$z9$(!"},
		"A=' x '\u00a0\nB=y\u00a0":                 {"A= x ", "B=y"},
	} {
		got, err := ParseDotenv(text)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
		var env Environment
		env.Set(got...)
		if again := ReadEnvironment(env.Text()); !slices.Equal(again.Variables(), want) || again.Text() != env.Text() {
			t.Errorf("%q is written as %q and read back as %q", text, env.Text(), again.Variables())
		}
	}
}

// A malformed file is rejected with an error that does not reveal the line's content.
func TestDotenvErrors(t *testing.T) {
	for line, want := range map[string]string{
		"hunter2":           "line 2: expected NAME=VALUE",
		"KEY: hunter2":      "line 2: expected NAME=VALUE",
		"MY-KEY=hunter2":    "line 2: expected NAME=VALUE",
		`KEY="hunter2\`:     "line 2: the closing quote is missing",
		"KEY='hunter2'x":    "line 2: unexpected text",
		"KEY=“hunter2”":     "line 2: the value starts with a typographic quote",
		"KEY=${hunter2}":    "line 2: the value refers to a variable",
		"PATH=$PATH:hunter": "line 2: the value refers to a variable",
		"KEY=$(hunter2)":    "line 2: command substitution",
		"KEY=hunter2\\\nx":  "line 2: the value ends with a backslash",
	} {
		_, err := ParseDotenv("A=1\r\n" + line)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%q: %v; want %q", line, err, want)
		}
	}
}

// Rewriting an environment file preserves its comments and values. "export B=..." becomes "B=...", but "export
// A=2" is dropped because the file already sets A.
func TestEnvironment(t *testing.T) {
	env := ReadEnvironment("# keys\nA=1 # not a comment\nexport B='x y'\r\nexport A=2\n\nC='c'\nCOMMAND=run")
	env.Set("COMMAND=join", "C=c", "D=$x")
	if want := "# keys\nA=1 # not a comment\nC='c'\nCOMMAND=join\nB=\"x y\"\nD=\"\\$x\"\n"; env.Text() != want {
		t.Errorf("%q, want %q", env.Text(), want)
	}
	if got, want := env.Variables(), []string{"A=1 # not a comment", "C=c", "COMMAND=join", "B=x y", "D=$x"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestRedact(t *testing.T) {
	variables := []string{"KEY_ID=hunter", "SECRET=hunter22", "REGION=eu-west-1", "USE_KEY=true", "CACHE=redis://u:p@h"}
	got := Redact("hunter hunter22 eu-west-1 true redis://u:p@h", variables)
	if want := "[redacted] [redacted] eu-west-1 true [redacted]"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestOnlyNewFilesRejectLinesOfAUnit(t *testing.T) {
	for line, wantRejected := range map[string]bool{
		`Environment="A=secret"`: true, `Environment=A=secret B=c`: true, ` Environment = 'A=secret'`: true,
		`EnvironmentFile=-/etc/default/app`: true,
		`Environment=production`:            false, `MyEnvironment=A=b`: false, "A='\nEnvironment=B=c'": false,
	} {
		text := "FIRST=1\n" + line
		if _, err := ParseDotenv(text); err != nil {
			t.Errorf("an installed file with %s does not load: %v", line, err)
		}
		_, err := ParseNewDotenv(text)
		if rejected := err != nil; rejected != wantRejected {
			t.Errorf("%s: ParseNewDotenv() = %v, want an error: %t", line, err, wantRejected)
		} else if rejected && (!strings.HasPrefix(err.Error(), "line 2:") || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: the error %q must give the line's number, but not its text", line, err)
		}
	}
}

func TestDotenvLimitsExpansions(t *testing.T) {
	kilobyte := "A=" + strings.Repeat("x", 1024) + "\n"
	for name, c := range map[string]struct{ text, wantErr string }{
		"at the limit":     {kilobyte + "B=" + strings.Repeat("$A", 1024), ""},
		"one long value":   {kilobyte + "B=" + strings.Repeat("$A", 1025), "line 2: references"},
		"many values":      {kilobyte + strings.Repeat("B=$A\n", 1025), "line 1026: references"},
		"repeated doubles": {kilobyte + strings.Repeat("A=$A$A\n", 12), "line 11: references"},
	} {
		_, err := ParseDotenv(c.text)
		if (err != nil) != (c.wantErr != "") || err != nil && !strings.HasPrefix(err.Error(), c.wantErr) {
			t.Errorf("%s: ParseDotenv() = %v, want %q", name, err, c.wantErr)
		}
	}
}
