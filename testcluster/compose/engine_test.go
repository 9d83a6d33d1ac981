package compose

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/ports"
)

// skipReason returns why containers cannot run on this machine, or "" if they can.
func skipReason(ctx context.Context) string {
	if out, err := exec.CommandContext(ctx, "docker", "info", "--format", "{{.ServerVersion}}").CombinedOutput(); err != nil {
		return fmt.Sprintf("no Docker engine answers: %v: %s", err, bytes.TrimSpace(out))
	}
	if composeTool(ctx) == nil {
		return "there is neither docker compose nor docker-compose"
	}
	return ""
}

// composeTool returns the available Compose command, either the Docker plugin or docker-compose, or nil if
// there is none.
func composeTool(ctx context.Context) []string {
	for _, tool := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		if exec.CommandContext(ctx, tool[0], append(tool[1:], "version")...).Run() == nil {
			return tool
		}
	}
	return nil
}

// run runs a command and returns its standard output.
func run(ctx context.Context, env []string, argv ...string) (string, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = 10 * time.Second // the children of a killed shell keep its output open
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %w: %s%s", strings.Join(argv, " "), err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// engine runs commands on the Docker engine on behalf of a test.
type engine struct {
	t   *testing.T
	ctx context.Context
}

// project is an instance of the Compose file under a unique project name.
type project struct {
	engine
	name  string
	tool  []string
	env   []string
	ports map[string]int // published port on 127.0.0.1, by service

	containers map[string]string // cached container IDs, by service
}

// newProject configures a Compose project with the given images and free ports. The project's containers,
// networks and volumes are removed when the test ends.
func newProject(t *testing.T, ctx context.Context, i images) *project {
	t.Helper()
	p := &project{engine: engine{t, ctx}, name: fmt.Sprintf("lsnodetest%d", os.Getpid()), tool: composeTool(ctx), ports: map[string]int{}, containers: map[string]string{}}
	p.env = i.env()
	free, err := ports.Free(6)
	if err != nil {
		t.Fatal(err)
	}
	for i, service := range []string{"n1", "n2", "n3", "app1", "app2", "app3"} {
		p.ports[service] = free[i]
		variable := strings.Replace(strings.ToUpper(service), "N", "HTTP", 1)
		p.env = append(p.env, fmt.Sprintf("LSNODE_%s=%d", variable, free[i]))
	}
	t.Cleanup(p.down)
	return p
}

// compose runs a Compose command on docker-compose.yml and returns its output. It fails the test on error.
func (p *project) compose(args ...string) string {
	p.t.Helper()
	out, err := p.composeIn(p.ctx, args...)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

func (p *project) composeIn(ctx context.Context, args ...string) (string, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	file := filepath.Join(root, "docker-compose.yml")
	// Stat the file, so that "go test" does not reuse a cached result after the file has changed.
	if _, err := os.Stat(file); err != nil {
		return "", err
	}
	argv := append(append([]string{}, p.tool...), "--project-name", p.name, "--project-directory", root, "--file", file)
	return run(ctx, p.env, append(argv, args...)...)
}

// docker runs a docker command and returns its output.
func (e engine) docker(args ...string) string {
	e.t.Helper()
	out, err := run(e.ctx, nil, append([]string{"docker"}, args...)...)
	if err != nil {
		e.t.Fatal(err)
	}
	return out
}

// container returns the ID of a service's container. The ID stays the same when the container is killed and
// restarted. The method queries docker directly, because the Compose tool is much slower to start.
func (p *project) container(service string) string {
	p.t.Helper()
	if p.containers[service] == "" {
		out := p.docker("ps", "--all", "--quiet", "--no-trunc",
			"--filter", "label=com.docker.compose.project="+p.name, "--filter", "label=com.docker.compose.service="+service)
		found := strings.Fields(out)
		if len(found) != 1 {
			p.t.Fatalf("%d containers of %s: %q", len(found), service, found)
		}
		p.containers[service] = found[0]
	}
	return p.containers[service]
}

// down removes the project's containers, networks and volumes. If the test failed, it first prints the
// containers' logs.
func (p *project) down() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if p.t.Failed() {
		out, err := p.composeIn(ctx, "logs", "--no-color", "--tail", "60")
		p.t.Logf("logs (%v):\n%s", err, out)
	}
	if _, err := p.composeIn(ctx, "--profile", "tools", "down", "--volumes", "--remove-orphans", "--timeout", "1"); err != nil {
		p.t.Errorf("clean up: %v", err)
	}
}
