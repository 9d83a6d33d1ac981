// Command release builds the release files for linux/amd64 and linux/arm64: tar archives, Debian and RPM
// packages, bills of materials, and checksums. Run it from the repository root:
//
//	go run -C tools/release . [-local] v1.2.3 [DIR]
//
// DIR is the output directory and defaults to dist in the repository root. A relative DIR is resolved against
// tools/release. DIR/image is the build context for deploy/release.Dockerfile.
//
// The command requires Go and the C compilers x86_64-linux-gnu-gcc and aarch64-linux-gnu-gcc, which Debian
// provides. The output is reproducible given the same commit, Go version and C compilers.
//
// With -local, it builds only for this machine's architecture, with the C compiler that Go uses, and prepares
// no image.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// release describes the release being built.
type release struct {
	version string    // the Git tag, such as v1.2.3
	root    string    // repository root
	dir     string    // output directory
	commit  string    // Git commit hash; empty if unknown
	time    time.Time // modification time of all packaged files
}

// target is a CPU architecture and its C compiler.
type target struct {
	arch     string // GOARCH value
	compiler string
	debian   string // Debian package that provides the compiler
}

var targets = []target{
	{"amd64", "x86_64-linux-gnu-gcc", "gcc-x86-64-linux-gnu"},
	{"arm64", "aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu"},
}

var versionForm = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?$`)

// chooseTargets returns the targets to build, and checks that their compilers are installed. The targets always
// include this machine's architecture, because the native lsnode binary generates the man pages and shell
// completions.
func chooseTargets(local bool) ([]target, error) {
	if runtime.GOOS != "linux" || !slices.ContainsFunc(targets, func(t target) bool { return t.arch == runtime.GOARCH }) {
		return nil, fmt.Errorf("building packages requires Linux on amd64 or arm64, and this is %s/%s; use a container or a server",
			runtime.GOOS, runtime.GOARCH)
	}
	chosen, hint := targets, ", or pass -local to build only for this machine"
	if local {
		cc, err := output(exec.Command("go", "env", "CC"))
		if err != nil {
			return nil, fmt.Errorf("find the C compiler: %w", err)
		}
		chosen, hint = []target{{runtime.GOARCH, strings.TrimSpace(cc), "build-essential"}}, ""
	}
	for _, t := range chosen {
		program, _, _ := strings.Cut(t.compiler, " ") // CC may include arguments
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("build for %s: %w; install the Debian package %s%s", t.arch, err, t.debian, hint)
		}
	}
	return chosen, nil
}

// run builds the release that the command-line arguments describe.
func run(args []string) error {
	local := len(args) > 0 && (args[0] == "-local" || args[0] == "--local")
	if local {
		args = args[1:]
	}
	if len(args) < 1 || len(args) > 2 || !versionForm.MatchString(args[0]) || strings.HasPrefix(args[len(args)-1], "-") {
		return errors.New("usage: go run -C tools/release . [-local] v1.2.3 [DIR]")
	}
	targets, err := chooseTargets(local)
	if err != nil {
		return err
	}
	r, err := newRelease(args)
	if err != nil {
		return err
	}
	programs := map[string]string{}
	for _, t := range targets {
		if programs[t.arch], err = r.build(t); err != nil {
			return err
		}
	}
	texts, err := r.texts(programs[runtime.GOARCH])
	if err != nil {
		return err
	}
	for _, t := range targets {
		if err := r.pack(t, programs[t.arch], texts); err != nil {
			return fmt.Errorf("pack for %s: %w", t.arch, err)
		}
	}
	if !local {
		if err := checkSystemLicenses(texts); err != nil {
			return err
		}
		if err := r.image(); err != nil {
			return fmt.Errorf("prepare the image: %w", err)
		}
	}
	if err := copyFile(filepath.Join(texts, "hosts.sh"), filepath.Join(r.dir, "hosts.sh")); err != nil {
		return err
	}
	return r.sums()
}

// newRelease determines the version, commit and timestamp, and empties the output directory.
func newRelease(args []string) (*release, error) {
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(root, "deploy", "build-static.sh")); err != nil {
		return nil, fmt.Errorf("find the repository: %w; run from its root: go run -C tools/release . %s", err, args[0])
	}
	r := &release{version: args[0], root: root, dir: filepath.Join(root, "dist")}
	if len(args) == 2 {
		if r.dir, err = filepath.Abs(args[1]); err != nil {
			return nil, err
		}
	}
	entries, err := os.ReadDir(r.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read the output directory: %w; specify an empty or new directory", err)
	}
	if len(entries) > 0 && !r.ours(entries) {
		return nil, fmt.Errorf("%s contains files that are not a release; specify an empty or new directory", r.dir)
	}
	if err := errors.Join(os.RemoveAll(r.dir), os.MkdirAll(r.dir, 0o755)); err != nil {
		return nil, err
	}
	return r, r.date()
}

// These patterns match the files that a release build creates, so that old output can be deleted without
// touching anything else.
var (
	outputName = regexp.MustCompile(`^(image|SHA256SUMS|hosts\.sh|lsnode[_-].+\.(tar\.gz|deb|rpm|cdx\.json))$`)
	imageName  = regexp.MustCompile(`^(amd64|arm64|texts|root|empty|ca-certificates\.crt)$`)
)

// ours reports whether the output directory, which has the given entries, holds only the output of an earlier
// run. That run may have been interrupted.
func (r *release) ours(entries []os.DirEntry) bool {
	image, err := os.ReadDir(filepath.Join(r.dir, "image"))
	return err == nil && allMatch(entries, outputName) && allMatch(image, imageName)
}

func allMatch(entries []os.DirEntry, name *regexp.Regexp) bool {
	for _, e := range entries {
		if !name.MatchString(e.Name()) {
			return false
		}
	}
	return true
}

// date sets r.commit and r.time from Git's HEAD commit. The environment variable SOURCE_DATE_EPOCH, if set,
// overrides the time.
func (r *release) date() error {
	out, gitErr := exec.Command("git", "-C", r.root, "-c", "safe.directory="+r.root, "log", "-1",
		"--format=%H %ct").Output()
	commit, seconds, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	r.commit = commit
	if given := os.Getenv("SOURCE_DATE_EPOCH"); given != "" {
		seconds = given
	}
	n, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("find the time of the commit: %w; outside a Git checkout, set SOURCE_DATE_EPOCH to seconds since 1970",
			errors.Join(gitErr, err))
	}
	r.time = time.Unix(n, 0).UTC()
	return nil
}

// build compiles lsnode for a target and returns the binary's path.
func (r *release) build(t target) (string, error) {
	dir := filepath.Join(r.dir, "image", t.arch)
	fmt.Println("building for", t.arch)
	cmd := exec.Command(filepath.Join(r.root, "deploy", "build-static.sh"), dir, "./cmd/lsnode")
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.root, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "VERSION="+r.version, "GOOS=linux", "GOARCH="+t.arch, "CC="+t.compiler,
		"GOFLAGS=-buildvcs=false")
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("build for %s: %w", t.arch, err)
	}
	return filepath.Join(dir, "lsnode"), nil
}

// image adds this machine's CA certificates and the image's empty directories to the container image's build
// context. The Dockerfile copies the directories in place of running mkdir. They are writable by every user, so
// that "docker run --user" works with new volumes.
func (r *release) image() error {
	dir := filepath.Join(r.dir, "image")
	var errs []error
	for name, mode := range map[string]os.FileMode{
		"var": 0o755, "var/lib": 0o755, "run": 0o755, "srv": 0o755,
		"var/lib/lsnode": 0o777, "run/lsnode": 0o777, "srv/app": 0o777, "tmp": 0o777 | os.ModeSticky,
	} {
		path := filepath.Join(dir, "root", name)
		errs = append(errs, os.MkdirAll(path, 0o755), os.Chmod(path, mode))
	}
	return errors.Join(append(errs, copyFile("/etc/ssl/certs/ca-certificates.crt", filepath.Join(dir, "ca-certificates.crt")))...)
}
