package durable_test

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
)

func TestOperationsFsyncContentBeforeNames(t *testing.T) {
	data := []byte("x")
	writeLine := func(path string, length int) error { return durable.WriteLine(path, [2][]byte{data, data}, length, 0) }
	created := []string{".new.#.tmp", ". [new old]"}
	for name, c := range map[string]struct {
		do   func(dir string) error
		want []string
	}{
		"Write":                 {func(dir string) error { return durable.Write(dir+"/new", data) }, []string{"new"}},
		"Replace":               {func(dir string) error { return durable.Replace(dir+"/new", data) }, created},
		"CreateFile":            {func(dir string) error { return durable.CreateFile(dir+"/new", data, 0o600) }, created},
		"WriteJSON":             {func(dir string) error { return durable.WriteJSON(dir+"/new", 1, 0o600) }, created},
		"MkdirAll":              {func(dir string) error { return durable.MkdirAll(dir + "/a/b") }, []string{". [a old]", "a [b]"}},
		"Remove":                {func(dir string) error { return durable.Remove(dir + "/old") }, []string{". []"}},
		"WriteLine":             {func(dir string) error { return writeLine(dir+"/old", 2) }, []string{"old"}},
		"WriteLine, no file":    {func(dir string) error { return writeLine(dir+"/new", 2) }, created},
		"WriteLine, wrong size": {func(dir string) error { return writeLine(dir+"/old", 3) }, []string{".old.#.tmp", ". [old]"}},
	} {
		t.Run(name, func(t *testing.T) {
			durabletest.CheckFsyncs(t, func(dir string) func() error {
				if err := os.WriteFile(dir+"/old", []byte("a\nb\n"), 0o600); err != nil {
					t.Fatal(err)
				}
				return func() error { return c.do(dir) }
			}, c.want...)
		})
	}
}
