package dbname

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// Database names are stored in archives and in the cluster state, so these must never change.
func TestNames(t *testing.T) {
	for path, want := range map[string]string{
		"app": "app", "my_shop/app": "my_shop--app", "kim_40example.com/app": "kim_40example.com--app",
		"kim@example.com":           "kim_40example.com---",
		"kim@example.com/app":       "kim_40example.com---app",
		"kim_l+x@example.com/app":   "kim_5fl_2bx_40example.com---app",
		"xn--bcher-kva.example/app": "xn-_2dbcher-kva.example---app",
		"eu/müller/two words":       "eu--m_c3_bcller---two_20words---",
		"-/a-":                      "_2d---a_2d---",
		"actors/3f/did:plc:ewvi7nxzyoun6zhxrhs64oiz/store": "actors--3f--did_3aplc_3aewvi7nxzyoun6zhxrhs64oiz---store",
	} {
		name, _, err := Encode(strings.Split(path, "/"))
		if back := strings.Join(Decode(name), "/"); name != want || err != nil || back != path {
			t.Errorf("%s is named %q (%v), which decodes to %q; want %q", path, name, err, back, want)
		}
	}
}

func TestRejectedPaths(t *testing.T) {
	for _, path := range []string{"", "a//b", ".a/b", "../b", "a\nb", "a\x00b", "\xff", "x\u202ey", strings.Repeat("x", 65),
		strings.Repeat("x", 55) + "@/main", strings.Repeat("a/", MaxNesting+1) + "b"} {
		if name, _, err := Encode(strings.Split(path, "/")); err == nil {
			t.Errorf("%q is named %q", path, name)
		}
	}
	for _, name := range []string{"", "-", "_2e_2e---x", "_2fetc---", "a_2f_2e_2e_2fb---", "a_00---", "a_4---", "a_zz---",
		"_41---", "a_3A---", "V1StGXR8_2bj6B-myT-", "a---b", "a----b", "--a", "a--", "..--x"} {
		if elements := Decode(name); elements != nil || Escaped(name) {
			t.Errorf("%q decodes to %q", name, elements)
		}
	}
}

// releasedName returns the name that versions without escaping give to a path, or "" if they do not replicate it.
func releasedName(elements []string) string {
	for _, e := range elements {
		if e == "" || e[0] == '.' || len(elements) > 1 && (strings.Contains(e, "--") || e[0] == '-' || e[len(e)-1] == '-') {
			return ""
		}
	}
	if name := strings.Join(elements, "--"); walstream.ValidName(name) {
		return name
	}
	return ""
}

// Every short text is tried both as a path and as a name.
func TestAllShortPaths(t *testing.T) {
	var try func(text string)
	try = func(text string) {
		elements := strings.Split(text, "/")
		name, escaped, err := Encode(elements)
		switch released := releasedName(elements); {
		case released != "" && (name != released || escaped):
			t.Fatalf("%q was named %q, and is now named %q (%v)", text, released, name, err)
		case released == "" && err == nil && !(escaped && Escaped(name)):
			t.Fatalf("%q is named %q, which does not count as escaped", text, name)
		case err == nil && (escaped || len(elements) > 1) && !slices.Equal(Decode(name), elements):
			t.Fatalf("%q is named %q, which decodes to %q", text, name, Decode(name))
		}
		if path := strings.Join(Decode(text), "/"); path != "" && (!filepath.IsLocal(path) || filepath.Clean(path) != path) {
			t.Fatalf("%q decodes to %q", text, path)
		}
		if len(text) < 5 {
			for _, c := range "-_/.@2f" {
				try(text + string(c))
			}
		}
	}
	try("")
}
