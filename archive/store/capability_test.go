package store

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

type layer interface{ name() string }

type (
	bottom  struct{}
	wrapper struct{ layer }
	opaque  struct{ layer }
	marked  struct{ wrapper }
)

func (bottom) name() string     { return "bottom" }
func (w wrapper) Unwrap() layer { return w.layer }
func (marked) name() string     { return "marked" }

func TestFindReturnsTheOutermostMatch(t *testing.T) {
	nested := layer(wrapper{marked{wrapper{bottom{}}}})
	if _, ok := FindCapability[bottom](nested); !ok {
		t.Error("the innermost layer is not found")
	}
	if found, _ := FindCapability[layer](nested); found != nested {
		t.Errorf("found %T instead of the outermost layer", found)
	}
	if _, ok := FindCapability[opaque](nested); ok {
		t.Error("found a layer that is absent")
	}
	if _, ok := FindCapability[bottom](layer(wrapper{opaque{bottom{}}})); ok {
		t.Error("found a layer behind a wrapper without Unwrap")
	}
}

// sources returns the Go source text of each directory of the module, apart from its tests, and the text of the tests.
func sources(t *testing.T) (code, tests map[string]string) {
	code, tests = map[string]string{}, map[string]string{}
	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (path != "." && d.Name()[0] == '.' || path == "testcluster" || path == "tools") {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") {
			return err
		}
		into := code
		if strings.HasSuffix(path, "_test.go") {
			into = tests
		}
		text, err := fs.ReadFile(root, path)
		into[filepath.Dir(path)] += string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return code, tests
}

func TestEveryWrapperAndCapabilityIsCovered(t *testing.T) {
	code, tests := sources(t)
	var (
		structs   = regexp.MustCompile(`(?m)^type (\w+) struct ?\{(.*\}$|(?s:.*?)^\})`)
		embeds    = regexp.MustCompile(`(?m)^\s*store\.Store\b`)
		holds     = regexp.MustCompile(`\w +store\.Store\b`)
		variables = regexp.MustCompile(`(\w+) +store\.Store\b`)
		lookups   = regexp.MustCompile(`store\.FindCapability\[([^]]+)\]`)
	)
	const harness = "archive/store/storetest"
	wrappers := 0
	for dir, text := range code {
		for _, m := range structs.FindAllStringSubmatch(text, -1) {
			name, fields := m[1], m[2]
			if !embeds.MatchString(fields) && !(holds.MatchString(fields) && strings.Contains(text, name+") Directory() bool")) {
				continue
			}
			wrappers++
			if !regexp.MustCompile(`storetest\.Wrapper\[\*?(\w+\.)?` + name + `\]`).MatchString(tests[dir]) {
				t.Errorf("%s: %s wraps a store; test it with storetest.Wrapper[%[2]s]", dir, name)
			}
		}
		for _, m := range variables.FindAllStringSubmatch(text, -1) {
			if at := regexp.MustCompile(`[ (]` + m[1] + `\.\(.*`).FindString(text); at != "" {
				t.Errorf("%s: a wrapper would defeat this type assertion on a store; use store.FindCapability: %s", dir, at)
			}
		}
		for _, m := range lookups.FindAllStringSubmatch(text, -1) {
			if dir != harness && !strings.Contains(code[harness], "has["+m[1]+"]") {
				t.Errorf("%s: storetest.Wrapper does not check the capability %s", dir, m[1])
			}
		}
	}
	if wrappers < 10 {
		t.Errorf("found only %d wrappers", wrappers)
	}
}
