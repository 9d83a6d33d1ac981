package durable_test

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

func TestReadJSONAcceptsOnlyAnIntactFileOfItsVersion(t *testing.T) {
	path := t.TempDir() + "/state.json"
	for text, valid := range map[string]bool{
		`{"version":2,"epoch":7}`: true, `{"version":2,"epoch":"7"}`: false, `{"version":1}`: false, `{"version":3}`: false, ``: false,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var state struct{ Epoch int }
		if err := durable.ReadJSON(path, 2, &state); (err == nil) != valid || valid && state.Epoch != 7 {
			t.Errorf("%s: got %+v, %v", text, state, err)
		}
	}
}

func TestOnlyMissingFileIsNoError(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/entry", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, do := range map[string]func(string) error{
		"Remove":   durable.Remove,
		"ReadJSON": func(path string) error { return durable.ReadJSON(path, 1, new(any)) },
	} {
		if missing, directory := do(dir+"/missing"), do(dir); missing != nil || directory == nil {
			t.Errorf("%s: got %v for a missing file, and %v for a directory", name, missing, directory)
		}
	}
}
