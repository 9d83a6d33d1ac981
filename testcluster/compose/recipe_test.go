package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recipe runs the containers of a deployment example. Its containers, volumes and networks are removed when the
// test ends.
type recipe struct {
	engine
	prefix string // starts the name of each container, volume and network
	binary string // path of lsnode on this machine
}

// newRecipe skips the test outside the long tier or without Docker.
func newRecipe(t *testing.T) recipe {
	t.Helper()
	if !testenv.Long() {
		t.Skip("builds images and starts containers: LSNODE_LONG=1 runs it")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	t.Cleanup(cancel)
	if why := skipReason(ctx); why != "" {
		testenv.Missing(t, testenv.Docker, "%s", why)
	}
	binary, err := testcluster.Build(ctx, root)
	if err != nil {
		t.Fatal(err)
	}
	return recipe{engine{t, ctx}, fmt.Sprintf("lsnode%s%d-", strings.ToLower(t.Name()), os.Getpid()), binary}
}

// nodeImage builds the Dockerfile's lsnode image.
func (r recipe) nodeImage() string {
	r.t.Helper()
	dir := newContext(r.t, r.ctx)
	build(r.t, r.ctx, dir, nil, "cp", r.binary, "build/lsnode")
	buildStages(r.t, r.ctx, dir, importImage(r.t, r.ctx, "base", libraries(r.t, r.ctx, r.binary)), "build", "lsnode")
	return imageName("lsnode")
}

// languageImage builds a base image with this machine's shell and the files and directories that match the
// patterns. It stands in for an official image, which the test cannot pull.
func (r recipe) languageImage(patterns ...string) string {
	r.t.Helper()
	var files, binaries []string
	visit := func(path string, _ fs.DirEntry, err error) error {
		// Omit directories, dangling links and static libraries.
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && filepath.Ext(path) != ".a" {
			files = append(files, path)
			if filepath.Ext(path) == ".so" || filepath.Base(filepath.Dir(path)) == "bin" {
				binaries = append(binaries, path)
			}
		}
		return err
	}
	for _, pattern := range append(patterns, "/bin/sh") {
		paths, _ := filepath.Glob(pattern) // the patterns are constants
		for _, path := range paths {
			if err := filepath.WalkDir(path, visit); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	return importImage(r.t, r.ctx, "language", append(files, libraries(r.t, r.ctx, append(binaries, r.binary)...)...))
}

// removeAtEnd schedules the removal of everything that has the recipe's prefix. Call it after building the
// images, so that the containers are removed first. If the test failed, it prints their logs.
func (r recipe) removeAtEnd() {
	r.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		e := engine{r.t, ctx}
		list := func(args ...string) []string {
			return strings.Fields(e.docker(append(args, "--filter", "name="+r.prefix)...))
		}
		for _, name := range list("ps", "--all", "--format", "{{.Names}}") {
			if r.t.Failed() {
				out, _ := run(ctx, nil, "sh", "-c", `docker logs --tail 40 "$0" 2>&1`, name) // out includes any error
				r.t.Logf("%s:\n%s", name, out)
			}
			e.docker("rm", "--force", "--volumes", name)
		}
		for _, kind := range []string{"volume", "network"} {
			if names := list(kind, "ls", "--quiet"); len(names) > 0 {
				e.docker(append([]string{kind, "rm"}, names...)...)
			}
		}
	})
}

// startS3 starts an S3 server with an empty bucket, in a container of the image. The networks reach it at s3:7070.
func (r recipe) startS3(image string, networks ...string) {
	r.t.Helper()
	server, err := s3server.Build(r.ctx, root)
	testenv.Must(r.t, err)
	bucket, name := r.t.TempDir(), r.prefix+"s3"
	testenv.Must(r.t, s3server.MakeBucket(bucket))
	r.t.Cleanup(func() { _ = exec.Command("docker", "stop", "--time", "0", name).Run() }) // before the bucket is removed
	r.docker(append([]string{"run", "--detach", "--name", name, "--network", networks[0], "--network-alias", "s3",
		"--user", fmt.Sprint(os.Getuid()), "--volume", server + ":/s3:ro", "--volume", bucket + ":" + bucket, image},
		s3server.Argv("/s3", ":7070", bucket)...)...)
	for _, network := range networks[1:] {
		r.docker("network", "connect", "--alias", "s3", network, name)
	}
}

// url returns the URL at which a container's port is published on the loopback interface.
func (r recipe) url(container, port string) string {
	r.t.Helper()
	return "http://" + strings.TrimSpace(r.docker("port", container, port+"/tcp"))
}

// request sends an HTTP request and returns the response's body. Any status but 200 is an error.
func (r recipe) request(method, url, body string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return string(text), err
}

// expect repeats a request until it succeeds with a response that contains want.
func (r recipe) expect(method, url, body, want string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("%s %s to return %q", method, url, want), func() error {
		got, err := r.request(method, url, body)
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("it returns %s", got)
		}
		return err
	})
}

// waitStatus polls the status of the node in a container until ok accepts it.
func (r recipe) waitStatus(container, what string, ok func(api.Status) bool) (st api.Status) {
	r.t.Helper()
	r.wait(what, func() error {
		out, err := run(r.ctx, nil, "docker", "exec", container, "lsnode", "status", "--json")
		if err != nil {
			return err
		}
		st = api.Status{}
		if err = json.Unmarshal([]byte(out), &st); err == nil && !ok(st) {
			err = fmt.Errorf("the status is %s", out)
		}
		return err
	})
	return st
}

// waitPrimary waits until the node in a container reports one of the nodes as primary, and returns its name.
func (r recipe) waitPrimary(container string, nodes ...string) string {
	r.t.Helper()
	return r.waitStatus(container, "a primary", func(st api.Status) bool { return slices.Contains(nodes, st.Primary) }).Primary
}

// newToken returns a new cluster token.
func (r recipe) newToken() string {
	r.t.Helper()
	out, err := run(r.ctx, nil, r.binary, "token", "new")
	if err != nil {
		r.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}
