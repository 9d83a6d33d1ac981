package compose

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/program"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// images holds the names of the images that the test has built.
type images struct{ lsnode, app, s3 string }

func (i images) env() []string {
	return []string{"LSNODE_IMAGE=" + i.lsnode, "LSNODE_APP_IMAGE=" + i.app, "LSNODE_S3_IMAGE=" + i.s3}
}

// compileStage matches a Dockerfile stage that compiles code.
var compileStage = regexp.MustCompile(`(?m)^FROM \$\{BUILDER\} AS (\S+)\n(?:.*\n)*?(\n)`)

// prebuilt replaces each compile stage in dockerfile with one that copies prebuilt files. It returns the
// new text and the number of stages replaced.
func prebuilt(dockerfile string) (text string, stages int) {
	stages = len(compileStage.FindAllString(dockerfile, -1))
	return compileStage.ReplaceAllString(dockerfile, "FROM scratch AS $1\nCOPY $1/ /out/\n$2"), stages
}

// root is the module's root directory, relative to this package.
const root = "../.."

// imageName returns a name for an image that no other test process uses.
func imageName(tag string) string { return fmt.Sprintf("lsnode-test-%d:%s", os.Getpid(), tag) }

// buildImages builds the Dockerfile's images, and removes them when the test ends.
func buildImages(t *testing.T, ctx context.Context) images {
	t.Helper()
	dir := newContext(t, ctx)
	buildStages(t, ctx, dir, buildBinaries(t, ctx, dir), "build", "lsnode", "demo-app", "build-s3", "s3")
	return images{lsnode: imageName("lsnode"), app: imageName("demo-app"), s3: imageName("s3")}
}

// newContext returns a build context with the Dockerfile, and with the files that its compile stages would
// produce except for the binaries.
func newContext(t *testing.T, ctx context.Context) (dir string) {
	t.Helper()
	dir = t.TempDir()
	dockerfile := readFile(t, "Dockerfile")
	text, stages := prebuilt(dockerfile)
	if stages != 2 {
		t.Fatalf("%d stages of the Dockerfile compile, want 2:\n%s", stages, text)
	}
	writeFile(t, filepath.Join(dir, "Dockerfile"), text)
	build(t, ctx, dir, nil, "mkdir", "-p", "build/empty", "build/etc", "build-s3/data/objects/archive", "build-s3/data/metadata")
	writeFile(t, filepath.Join(dir, "build", "etc", "ca-certificates.crt"), "")
	// Create the image's directories with the Dockerfile's own command, because their modes matter.
	install := regexp.MustCompile(`(?m)^RUN (install -d .*)$`).FindStringSubmatch(dockerfile)
	if install == nil {
		t.Fatal("the Dockerfile does not create its directories with install -d")
	}
	build(t, ctx, dir, nil, "sh", "-c", strings.ReplaceAll(install[1], " /out/", " build/"))
	return dir
}

// buildStages builds stages of the Dockerfile in dir, each as imageName(stage). List the intermediate stages
// too, so that they are removed when the test ends.
func buildStages(t *testing.T, ctx context.Context, dir, base string, stages ...string) {
	t.Helper()
	for _, stage := range stages {
		engine{t, ctx}.buildImage(stage, dir, "--target", stage, "--build-arg", "BASE="+base)
	}
}

// buildImage builds imageName(tag) from dir, removes it when the test ends, and returns its name.
func (e engine) buildImage(tag, dir string, flags ...string) string {
	e.t.Helper()
	name := imageName(tag)
	e.docker(slices.Concat([]string{"build", "--quiet", "--force-rm", "--tag", name}, flags, []string{dir})...)
	e.t.Cleanup(func() { remove(e.t, name) })
	return name
}

// remove deletes an image.
func remove(t *testing.T, image string) {
	if _, err := run(context.Background(), nil, "docker", "rmi", "--force", image); err != nil {
		t.Errorf("clean up: %v", err)
	}
}

// buildBinaries adds the binaries to the build context in dir. It returns the name of a base image on which
// they can run.
func buildBinaries(t *testing.T, ctx context.Context, dir string) (base string) {
	t.Helper()
	out, s3 := filepath.Join(dir, "build"), filepath.Join(dir, "build-s3")
	if os.Getenv("LSNODE_LONG") == "1" {
		build(t, ctx, root, nil, "deploy/build-static.sh", out)
		build(t, ctx, filepath.Join(root, "tools", "versitygw"), []string{"CGO_ENABLED=0"},
			"go", "build", "-o", filepath.Join(s3, "versitygw"), "github.com/versity/versitygw/cmd/versitygw")
		return "scratch"
	}
	lsnode, err := testcluster.Build(ctx, root)
	if err != nil {
		t.Fatal(err)
	}
	app, err := program.Build(ctx, root, "./deploy/demo-app")
	if err != nil {
		t.Fatal(err)
	}
	server, err := s3server.Build(ctx, root)
	if err != nil {
		t.Fatal(err)
	}
	build(t, ctx, root, nil, "cp", lsnode, filepath.Join(out, "lsnode"))
	build(t, ctx, root, nil, "cp", app, out)
	build(t, ctx, root, nil, "cp", server, s3)
	return importImage(t, ctx, "base", libraries(t, ctx, lsnode, app, server))
}

// build runs a build command in dir and fails the test on error.
func build(t *testing.T, ctx context.Context, dir string, env []string, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), "GOFLAGS=-buildvcs=false"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(argv, " "), err, out)
	}
}

// libraries returns the paths of the shared libraries that the binaries need.
func libraries(t *testing.T, ctx context.Context, binaries ...string) (paths []string) {
	t.Helper()
	out, err := run(ctx, nil, append([]string{"ldd"}, binaries...)...)
	if err != nil && !strings.Contains(err.Error(), "not a dynamic executable") {
		t.Fatal(err)
	}
	for _, word := range strings.Fields(out) {
		if strings.HasPrefix(word, "/") && !strings.HasSuffix(word, ":") {
			paths = append(paths, word)
		}
	}
	return paths
}

// importImage creates imageName(tag) from files of this machine, at their original paths, and returns its name.
// Without files, it returns "scratch".
func importImage(t *testing.T, ctx context.Context, tag string, files []string) string {
	t.Helper()
	if len(files) == 0 {
		return "scratch"
	}
	dir, name := t.TempDir(), imageName(tag)
	slices.Sort(files)
	writeFile(t, filepath.Join(dir, "files"), strings.Join(slices.Compact(files), "\n"))
	build(t, ctx, dir, nil, "tar", "--create", "--dereference", "--hard-dereference", "--absolute-names", "--files-from", "files", "--file", "image.tar")
	build(t, ctx, dir, nil, "docker", "import", "--change", "ENV PATH=/usr/local/bin:/usr/bin:/bin", "image.tar", name)
	t.Cleanup(func() { remove(t, name) })
	return name
}

// readFile returns the content of a file in the module.
func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
