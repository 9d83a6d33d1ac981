package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReportsFailuresWithTheirSeeds(t *testing.T) {
	for name, c := range map[string]struct {
		body, want string
		fails      bool
	}{
		"steady":       {``, "5 passed, 0 failed", false},
		"flaky":        {`if runs++; runs == 3 { t.Fatal("third run") }`, "FAILED: sample TestSample, seed 8", true},
		"broken build": {`unknown()`, "undefined: unknown", true},
		"crash":        {`go panic("crashed"); select {}`, "panic: crashed", true},
		"only skips":   {`t.Skip()`, "0 passed, 0 failed, 1 skipped", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for path, text := range map[string]string{
				"go.mod":         "module sample\n",
				"sample_test.go": `package sample; import "testing"; var runs int; func TestSample(t *testing.T) {` + c.body + `}`,
			} {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			var out strings.Builder
			err := run(t.Context(), []string{"-quick", "5", "-seed", "7", "./..."}, &out)
			if (err != nil) != c.fails || !strings.Contains(out.String(), c.want) {
				t.Errorf("error: %v; want %q in:\n%s", err, c.want, &out)
			}
		})
	}
}

func TestParallelSubtestsMakeATestSlow(t *testing.T) {
	r, err := readResults(strings.NewReader(`
		{"Action": "pass", "Test": "TestQuick", "Elapsed": 0.9}
		{"Action": "pass", "Test": "TestSlow", "Elapsed": 1}
		{"Action": "pass", "Test": "TestParent/child", "Elapsed": 2}
		{"Action": "pass", "Test": "TestParent"}
		{"Action": "skip", "Test": "TestSkipped"}`))
	if err != nil {
		t.Fatal(err)
	}
	quick, slow := r.split(time.Second)
	if !slices.Equal(quick, []string{"TestQuick"}) || !slices.Equal(slow, []string{"TestParent", "TestSlow"}) {
		t.Errorf("quick: %v, slow: %v", quick, slow)
	}
}
