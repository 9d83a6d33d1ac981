// Command generate compiles lsnode.so into the directory that package native embeds. Run it with "go
// generate ./node/extension" before building lsnode. An optional argument gives the GOARCH that the
// compiler in CC targets.
package main

import (
	"context"
	"log"
	"os"
	"path/filepath"
	"runtime"

	"github.com/lsnode/lsnode/node/extension/native"
)

func main() {
	arch := runtime.GOARCH
	if len(os.Args) > 1 {
		arch = os.Args[1]
	}
	built, err := native.Compile(context.Background(), "-s")
	if err == nil {
		err = os.WriteFile(filepath.Join("native", "built", native.BuiltName(arch)), built, 0o644)
	}
	if err != nil {
		log.Fatal(err)
	}
}
