package deploy

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The static build script, the installation guide and the CI script use the same SQLite build tags as the
// README's install command.
func TestBuildsHaveTheSameSQLiteFeatures(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	tags := regexp.MustCompile(`go install -tags (\S*sqlite_fts5\S*)`).FindStringSubmatch(read("../README.md"))
	if tags == nil {
		t.Fatal("the README's install command lacks the tag sqlite_fts5")
	}
	for _, path := range []string{"build-static.sh", "../docs/install.md", "../.ci/run"} {
		if !strings.Contains(read(path), tags[1]) {
			t.Errorf("%s lacks the build tags %s", path, tags[1])
		}
	}
}
