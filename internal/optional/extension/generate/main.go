// Command generate compiles lsnode.so into the directory that package native embeds. Run it with "go
// generate ./internal/optional/extension" before building lsnode. An optional argument gives the GOARCH that the
// compiler in CC targets. It removes the libraries of earlier runs, so that a binary does not depend on what was built
// before it.
package main

import (
	"context"
	"log"
	"os"
	"path/filepath"
	"runtime"

	"github.com/lsnode/lsnode/internal/optional/extension/native"
)

func main() {
	arch := runtime.GOARCH
	if len(os.Args) > 1 {
		arch = os.Args[1]
	}
	built, err := native.Compile(context.Background(), "-s")
	if err == nil {
		err = replaceLibraries(filepath.Join("native", "built"), native.BuiltName(arch), built)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// replaceLibraries writes a library to dir, and removes all others.
func replaceLibraries(dir, name string, content []byte) error {
	earlier, err := filepath.Glob(filepath.Join(dir, "lsnode-*.so"))
	if err != nil {
		return err
	}
	for _, path := range earlier {
		if filepath.Base(path) == name {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, name), content, 0o644)
}
