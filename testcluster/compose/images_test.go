package compose

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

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

// buildImages builds the Dockerfile's images, and removes them when the test ends.
func buildImages(t *testing.T, ctx context.Context) images {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	base := buildBinaries(t, ctx, root, dir)
	dockerfile, err := os.ReadFile(filepath.Join(root, "Dockerfile"))
	if err != nil {
		t.Fatal(err)
	}
	text, stages := prebuilt(string(dockerfile))
	if stages != 2 {
		t.Fatalf("%d stages of the Dockerfile compile, want 2:\n%s", stages, text)
	}
	writeFile(t, filepath.Join(dir, "Dockerfile"), text)
	tag := fmt.Sprintf("lsnode-test-%d", os.Getpid())
	i := images{lsnode: tag + ":node", app: tag + ":app", s3: tag + ":s3"}
	// Tag the intermediate stages too, so that they can be removed afterwards.
	for _, one := range []struct{ target, name string }{
		{"build", tag + ":build"}, {"lsnode", i.lsnode}, {"demo-app", i.app}, {"build-s3", tag + ":build-s3"}, {"s3", i.s3},
	} {
		if _, err := run(ctx, nil, "docker", "build", "--quiet", "--target", one.target, "--tag", one.name, "--build-arg", "BASE="+base, dir); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { remove(t, one.name) })
	}
	return i
}

// remove deletes an image.
func remove(t *testing.T, image string) {
	if _, err := run(context.Background(), nil, "docker", "rmi", "--force", image); err != nil {
		t.Errorf("clean up: %v", err)
	}
}

// buildBinaries fills dir with the files that the Dockerfile's compile stages would produce. It returns the
// name of a base image on which those binaries can run.
func buildBinaries(t *testing.T, ctx context.Context, root, dir string) (base string) {
	t.Helper()
	out, s3 := filepath.Join(dir, "build"), filepath.Join(dir, "build-s3")
	for _, d := range []string{"build/empty", "build/etc", "build-s3/data/objects/archive", "build-s3/data/metadata"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, filepath.Join(out, "etc", "ca-certificates.crt"), "")
	if os.Getenv("LSNODE_LONG") == "1" {
		build(t, ctx, root, nil, filepath.Join(root, "deploy", "build-static.sh"), out)
		build(t, ctx, filepath.Join(root, "tools", "versitygw"), []string{"CGO_ENABLED=0"},
			"go", "build", "-o", filepath.Join(s3, "versitygw"), "github.com/versity/versitygw/cmd/versitygw")
		return "scratch"
	}
	lsnode, err := program.Build(ctx, root, "./cmd/lsnode")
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
	build(t, ctx, root, nil, "cp", lsnode, app, out)
	build(t, ctx, root, nil, "cp", server, s3)
	return importBase(t, ctx, lsnode, app, server)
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

// importBase creates an image with the shared libraries that programs need, at their original paths, and
// returns its name. If they need none, it returns "scratch".
func importBase(t *testing.T, ctx context.Context, programs ...string) string {
	t.Helper()
	libraries := map[string]bool{}
	for _, program := range programs {
		out, err := run(ctx, nil, "ldd", program)
		if err != nil && !strings.Contains(err.Error(), "not a dynamic executable") {
			t.Fatal(err)
		}
		for _, word := range strings.Fields(out) {
			if strings.HasPrefix(word, "/") {
				libraries[word] = true
			}
		}
	}
	argv := []string{"tar", "--create", "--dereference", "--absolute-names", "--file", filepath.Join(t.TempDir(), "base.tar")}
	file := argv[len(argv)-1]
	for library := range libraries {
		argv = append(argv, library)
	}
	if len(libraries) == 0 {
		return "scratch"
	}
	if _, err := run(ctx, nil, argv...); err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprintf("lsnode-test-%d:base", os.Getpid())
	if _, err := run(ctx, nil, "docker", "import", file, name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { remove(t, name) })
	return name
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
