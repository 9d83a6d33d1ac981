package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestManualComesWithTheDeploymentFilesThatItLinks(t *testing.T) {
	dir := t.TempDir()
	must(t, (&release{root: filepath.Join("..", "..")}).copyManual(dir))
	link := regexp.MustCompile(`\]\(([./]+deploy/[^)#]+)`)
	links := 0
	for _, pattern := range []string{"docs/*.md", "docs/reference/*.md"} {
		pages, err := filepath.Glob(filepath.Join(dir, pattern))
		must(t, err)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			must(t, err)
			for _, match := range link.FindAllStringSubmatch(string(text), -1) {
				links++
				if _, err := os.Stat(filepath.Join(filepath.Dir(page), match[1])); err != nil {
					t.Errorf("%s links to %s, which copyManual omits", filepath.Base(page), match[1])
				}
			}
		}
	}
	if links == 0 {
		t.Error("found no link to a deployment file")
	}
}
