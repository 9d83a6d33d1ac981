package main

import (
	"flag"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var update = flag.Bool("update", false, "add new names to "+apiFile)

const apiFile = "testdata/api.txt"

// The exported API of the stable packages equals the list in testdata/api.txt, so that every change shows in a
// diff. With -update, the test records additions. It never records an incompatible change, or a name that uses an internal type.
func TestStableAPI(t *testing.T) {
	current, unusable, err := listAPI(os.DirFS("../.."), stablePackages(t))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(apiFile)
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	isRecorded := func(name string) bool {
		return slices.ContainsFunc(recorded, func(line string) bool { return strings.HasPrefix(line, name+" ") })
	}
	if unusable = slices.DeleteFunc(unusable, isRecorded); len(unusable) > 0 {
		t.Fatalf("these new names use internal types, so that no other program can use them:\n%s\nMove them under internal, "+
			"or give those types a stable name.", strings.Join(unusable, "\n"))
	}
	added, broken := compareAPI(recorded, current)
	if len(broken) > 0 {
		t.Errorf("INCOMPATIBLE changes to the stable API:\n%s\nRestore the API, with a deprecated wrapper if you renamed "+
			"something. Edit %s by hand only if no release is affected.", strings.Join(broken, "\n"), apiFile)
	}
	switch {
	case len(added) == 0:
	case *update && len(broken) == 0:
		if err := os.WriteFile(apiFile, []byte(strings.Join(current, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("additions to the stable API:\n%s\nA released name can never be removed. Unexport it or move it under "+
			"internal, or document it in docs/go.md and run: go test ./cmd/lsnode -run TestStableAPI -update",
			strings.Join(added, "\n"))
	}
}

// stablePackages returns the directories in the table of stable packages in docs/go.md.
func stablePackages(t *testing.T) (dirs []string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/go.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Stable packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\|(.*)$").FindAllStringSubmatch(section, -1) {
		dirs = append(dirs, row[1])
		for _, sub := range regexp.MustCompile("`(.+?)`").FindAllStringSubmatch(row[2], -1) {
			dirs = append(dirs, path.Join(row[1], sub[1]))
		}
	}
	return dirs
}

// compareAPI sorts the differences between two results of listAPI into compatible additions and incompatible
// changes.
func compareAPI(recorded, current []string) (added, broken []string) {
	was, is := map[string]bool{}, map[string]string{}
	for _, line := range current {
		name, _, _ := strings.Cut(line, " ")
		is[name] = line
	}
	for _, line := range recorded {
		name, _, _ := strings.Cut(line, " ")
		was[name] = true
		if _, same := slices.BinarySearch(current, line); same {
			continue
		}
		if is[name] == "" {
			broken = append(broken, "removed: "+line)
		} else {
			broken = append(broken, "changed: "+line+"\n     to: "+is[name])
		}
	}
	for _, line := range current {
		name, kind, _ := strings.Cut(line, " ")
		switch {
		case was[name]:
		case strings.HasPrefix(kind, "required ") && was[strings.TrimSuffix(name, path.Ext(name))]:
			broken = append(broken, "added to an interface: "+line)
		default:
			added = append(added, "added: "+line)
		}
	}
	return added, broken
}

func TestCompareAPI(t *testing.T) {
	added, broken := compareAPI(
		[]string{"p.A func()", "p.B func()", "p.C func()", "p.I type interface"},
		[]string{"p.A func()", "p.B func(int)", "p.D func()", "p.I type interface", "p.I.M required func()",
			"p.J type interface", "p.J.M required func()"})
	if want := []string{"added: p.D func()", "added: p.J type interface", "added: p.J.M required func()"}; !slices.Equal(added, want) {
		t.Errorf("additions: got %q, want %q", added, want)
	}
	want := []string{"changed: p.B func()\n     to: p.B func(int)", "removed: p.C func()", "added to an interface: p.I.M required func()"}
	if !slices.Equal(broken, want) {
		t.Errorf("incompatible changes: got %q, want %q", broken, want)
	}
}

// The list ignores parameter names, build tags and tests. It includes the members that an alias or an embedded
// field exposes from elsewhere.
func TestListAPI(t *testing.T) {
	got, _, err := listAPI(fstest.MapFS{
		"p/p.go": {Data: []byte(`package p
			import "` + module + `p/internal/q"
			const C, c = 1, 2
			var V int
			func F[T any](a, b T, f func(n int)) (err error)
			type S struct { A, a int; base }
			type base struct{ A, B string }
			func (*base) M()
			type I interface { M(); m() }
			type Alias = q.Q`)},
		"p/tagged.go":       {Data: []byte("//go:build never\npackage p\nfunc Tagged()")},
		"p/p_test.go":       {Data: []byte("package p\nfunc TestP()")},
		"p/internal/q/q.go": {Data: []byte("package q\ntype Q struct{ X int }\nfunc (Q) N()")},
	}, []string{"p"})
	want := []string{
		"p.Alias type = q.Q", "p.Alias.N method func()", "p.Alias.X field int", "p.C const",
		"p.F func[T any](T, T, func(int)) error", "p.I type interface", "p.I.M required func()", "p.S type struct",
		"p.S.A field int", "p.S.B field string", "p.S.M pointer method func()", "p.Tagged func()", "p.V var int",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}
