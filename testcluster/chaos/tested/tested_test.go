package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
	"github.com/lsnode/lsnode/testcluster/chaos/life"
)

const root = "../../.."

// docs/tested.md is up to date, and every fault, workload and action has a description.
func TestPage(t *testing.T) {
	f, err := readFigures(filepath.Join(root, figuresPath))
	if err != nil {
		t.Fatal(err)
	}
	want, err := f.page()
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(root, pagePath))
	if err != nil || string(got) != want {
		t.Errorf("%s is not what the suite does (%v): go run ./testcluster/chaos/tested", pagePath, err)
	}
	for _, d := range append(chaos.Faults(), chaos.Workloads()...) {
		if d.Does == "" {
			t.Errorf("%s is not described", d.Name)
		}
	}
	for _, a := range life.Acts() {
		if a.Does == "" {
			t.Errorf("%s is not described", a.Name)
		}
	}
}

// collect adds up the results of chaos runs and of operator scenarios (package life). The page lists each
// failure with a command to reproduce it.
func TestCollect(t *testing.T) {
	dir := t.TempDir()
	plan := chaos.Plan{Workload: "bank", Fault: "kill-host"}
	runs, err := json.Marshal(chaos.Summarise(1, 0, []chaos.Result{
		{Plan: plan, Figures: history.Figures{Faults: 3, Commits: 1000, Synced: 10, Lost: 9, Excepted: 7}},
		{Plan: plan, Figures: history.Figures{Faults: 2, Commits: 234}, Problems: []string{"n1 | lacks a commit\nmore"}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	const again = "archive:kill.9"
	lives := "life: a line of something else\n" + life.Result{Seed: 1, Acts: 50, Commits: 700, Notes: []string{"odd"}}.Report() +
		life.Result{Seed: 2, Acts: 5, Commits: 30, Life: again, Fault: errors.Join(errors.New("not whole"), errors.New("at all"))}.Report()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	f, err := collect([]string{write("summary.json", string(runs)), write("lives.txt", lives)})
	if err != nil {
		t.Fatal(err)
	}
	if want := (counts{Runs: 2, Failed: 1, Done: 5, Commits: 1234, Synced: 10, Lost: 2}); f.Chaos() != want || f.Faults["kill-host"] != want {
		t.Errorf("chaos runs came to %+v, want %+v", f.Chaos(), want)
	}
	if want := (counts{Runs: 2, Failed: 1, Done: 55, Commits: 730}); f.Lives != want {
		t.Errorf("lives came to %+v, want %+v", f.Lives, want)
	}
	page, err := f.page()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1,234 commits", "| n1 / lacks a commit | `go run ./testcluster/chaos/run -only bank/kill-host -runs 20` |", "| not whole | `go run ./testcluster/chaos/life/run -life " + again + "` |"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page has no %q", want)
		}
	}
	if _, err := collect([]string{write("empty", "nothing")}); err == nil {
		t.Error("a file without results is taken")
	}
}
