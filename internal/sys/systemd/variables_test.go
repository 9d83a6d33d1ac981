//go:build linux

package systemd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestVariablesOfDropIns(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "app.env"), []byte("UNIT=file\nA='x y'\nexport B=ignored\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for dropIn, want := range map[string]string{
		"":                                     "UNIT=unit",
		PlainService(false):                    "UNIT=unit",
		"Environment=A=1 UNIT=overruled word":  "A=1|UNIT=unit",
		`Environment="A=x y" B='"' C=$A\s\x41`: `A=x y|B="|C=$A A|UNIT=unit`,
		`Environment=A=1 B="open`:              "A=1|UNIT=unit",
		`Environment=A=1 B=\q C=3`:             "A=1|UNIT=unit",
		"Environment=A=1 \\\n# note\n  B=2":    "A=1|B=2|UNIT=unit",
		"# note \\\nEnvironment=A=1 \\":        "A=1|UNIT=unit",
		"Environment=A=x\\\\\nEnvironment=B=2": `A=x\|B=2|UNIT=unit`,
		"Environment=A=%S/5%% B=5%":            "A=/var/lib/5%|B=5%|UNIT=unit",
		"Environment=A=%d/key":                 "A=/run/credentials/lsnode.service/key|UNIT=unit",
		"Environment=A=%m/key B=2":             "B=2|UNIT=unit|skipped",

		"Environment=A=1\nEnvironment=\nEnvironment=B=2":     "B=2|UNIT=unit",
		"Environment=A=1 B=2\nUnsetEnvironment=UNIT A=1 B=3": "B=2",
		"EnvironmentFile=DIR/*.env\nEnvironment=A=overruled": "A=x y|UNIT=file",
		"EnvironmentFile=-DIR/missing\nEnvironmentFile=-DIR": "UNIT=unit",
		"EnvironmentFile=": "",
	} {
		got, skipped, err := serviceDropIn("override.conf", strings.ReplaceAll(dropIn, "DIR", dir)).Variables([]string{"UNIT=unit"})
		if slices.Sort(got); len(skipped) > 0 {
			got = append(got, "skipped")
		}
		if err != nil || strings.Join(got, "|") != want {
			t.Errorf("%q: %q, %v; want %q", dropIn, got, err, want)
		}
	}
	if _, _, err := serviceDropIn("override.conf", "EnvironmentFile="+dir+"/missing").Variables(nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a required file is missing, but the error is %v", err)
	}
}

func TestUmaskOfThePrograms(t *testing.T) {
	plain := parseDropIn(PlainFile, PlainService(false))
	for _, c := range []struct {
		base   DropIns
		dropIn string
		want   fs.FileMode
	}{
		{nil, "", 0o027}, {plain, "", 0o022}, {nil, "UMask=002", 0o002}, {plain, "UMask=0027", 0o027}, {plain, "UMask=$(id)", 0o027},
	} {
		if got := slices.Concat(c.base, serviceDropIn("override.conf", c.dropIn)).Umask(); got != c.want {
			t.Errorf("%q with %d other directives: Umask() = %o, want %o", c.dropIn, len(c.base), got, c.want)
		}
	}
}
