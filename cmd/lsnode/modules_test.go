package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

var requirement = regexp.MustCompile(`(?m)^(?:\t|require )(\S+) (v\S+)`)

// The programs that tests build use lsnode's version of every shared dependency. Otherwise a fresh machine compiles
// SQLite and the AWS SDK once for each version, which takes minutes.
func TestToolsShareDependencyVersions(t *testing.T) {
	required := func(path string) map[string]string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		versions := map[string]string{}
		for _, m := range requirement.FindAllStringSubmatch(string(text), -1) {
			versions[m[1]] = m[2]
		}
		return versions
	}
	own := required("../../go.mod")
	tools, err := filepath.Glob("../../t*/*/go.mod")
	if err != nil || len(tools) == 0 || len(own) == 0 {
		t.Fatalf("found %d modules and %d dependencies: %v", len(tools), len(own), err)
	}
	for _, path := range tools {
		for name, version := range required(path) {
			if want, shared := own[name]; shared && version != want {
				t.Errorf("%s requires %s %s, but lsnode uses %s", path, name, version, want)
			}
		}
	}
}
