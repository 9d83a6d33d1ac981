// Package native embeds the C source of lsnode.so and, if "go generate ./internal/optional/extension" ran before the
// build, the compiled library. It imports no other lsnode package, because the generator uses it before
// lsnode is built.
package native

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

//go:embed source all:built
var files embed.FS

// flags are the compiler flags. They build a library that links against no libc: the loading process
// provides one, so the same file works with glibc and musl.
var flags = []string{
	"-O2", "-Wall", "-Wextra", "-shared", "-fPIC", "-fvisibility=hidden", "-fno-stack-protector", "-U_FORTIFY_SOURCE",
	"-nostdlib",
}

// inlineAtomics keeps compilers for arm64 from calling libgcc for atomic operations. Linking libgcc instead would make
// the library depend on glibc's __getauxval. Compilers for other processors reject the flag.
const inlineAtomics = "-mno-outline-atomics"

// BuiltName returns the file name of the embedded library for a GOARCH. The name includes a digest of the C
// source, so that a library built from other source is not used.
func BuiltName(arch string) string {
	h := sha256.New()
	for _, name := range sources() {
		h.Write(source(name))
	}
	return fmt.Sprintf("lsnode-%s-%s.so", arch, hex.EncodeToString(h.Sum(nil))[:16])
}

// sources returns the sorted names of the C source and header files.
func sources() (names []string) {
	entries, _ := files.ReadDir("source") // cannot fail: the directory is embedded
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func source(name string) []byte {
	text, _ := files.ReadFile("source/" + name)
	return text
}

// ErrNoCompiler is returned when the extension must be compiled but no C compiler is available.
var ErrNoCompiler = errors.New("this binary was built without the extension, and no C compiler is available to build it; " +
	"install gcc or clang, set CC, or use a release of lsnode")

// Load returns lsnode.so, compiling it if this binary does not embed it.
func Load(ctx context.Context) ([]byte, error) {
	if built, err := files.ReadFile("built/" + BuiltName(runtime.GOARCH)); err == nil {
		return built, nil
	}
	return Compile(ctx)
}

// Compile builds lsnode.so with the compiler in $CC, or with cc, and returns its content. The optional
// arguments are extra compiler flags.
func Compile(ctx context.Context, more ...string) (_ []byte, err error) {
	compiler := strings.Fields(os.Getenv("CC"))
	if len(compiler) == 0 {
		compiler = []string{"cc"}
	}
	if _, err := exec.LookPath(compiler[0]); err != nil {
		return nil, fmt.Errorf("build lsnode.so: %w: %w", ErrNoCompiler, err)
	}
	dir, err := os.MkdirTemp("", "lsnode-extension-")
	if err != nil {
		return nil, fmt.Errorf("build lsnode.so: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := os.CopyFS(dir, must(fs.Sub(files, "source"))); err != nil {
		return nil, fmt.Errorf("build lsnode.so: %w", err)
	}
	args := append(append(compiler[1:], flags...), more...)
	if accepts(ctx, compiler, inlineAtomics) {
		args = append(args, inlineAtomics)
	}
	args = append(args, "-o", "lsnode.so")
	for _, name := range sources() {
		if filepath.Ext(name) == ".c" {
			args = append(args, name)
		}
	}
	cmd := exec.CommandContext(ctx, compiler[0], args...)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build lsnode.so: %s: %w: %s", cmd, err, output)
	}
	return os.ReadFile(filepath.Join(dir, "lsnode.so"))
}

// accepts reports whether a compiler command supports a flag.
func accepts(ctx context.Context, compiler []string, flag string) bool {
	args := slices.Concat(compiler[1:], []string{"-Werror", flag, "-E", "-x", "c", os.DevNull})
	return exec.CommandContext(ctx, compiler[0], args...).Run() == nil
}

// must drops the error of fs.Sub, which cannot fail for an embedded directory.
func must(f fs.FS, _ error) fs.FS { return f }
