package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

var (
	kustomize = buildOnce(filepath.Join("..", "tools", "kustomize"), "sigs.k8s.io/kustomize/kustomize/v5")
	imageLine = regexp.MustCompile(`(?m)^[ -]+image: (\S+)`)
)

// An overlay must select the image by the name that the base gives it; otherwise Kustomize silently ignores the
// overlay's registry and version.
func TestExampleOverlaySelectsBaseImage(t *testing.T) {
	base := imageLine.FindStringSubmatch(read(t, "kubernetes.yaml"))
	overlay := regexp.MustCompile(`(?m)^# +images: \[\{name: ([^,]+),`).FindStringSubmatch(read(t, "kustomization.yaml"))
	if base == nil || overlay == nil || base[1] != overlay[1]+":latest" {
		t.Errorf("the base has %q, but the example overlay has %q", base, overlay)
	}
}

// Kustomize builds the base, the version pin in the base's comment and the example application. Each result has
// only valid API objects, which run the intended image.
func TestKustomization(t *testing.T) {
	if !testenv.Long() {
		t.Skip("LSNODE_LONG=1 builds Kustomize for this")
	}
	binary, err := kustomize()
	if err != nil {
		t.Fatal(err)
	}
	pinned := t.TempDir()
	pin := regexp.MustCompile(`(?m)^# +(images: .*)$`).FindStringSubmatch(read(t, "kustomization.yaml"))[1]
	for name, text := range map[string]string{
		"kustomization.yaml":      "resources: [base]\n" + pin + "\n",
		"base/kustomization.yaml": read(t, "kustomization.yaml"),
		"base/kubernetes.yaml":    read(t, "kubernetes.yaml"),
	} {
		writeBelow(t, pinned, name, text)
	}
	base := []string{"apps/v1 StatefulSet", "policy/v1 PodDisruptionBudget", "v1 Service"}
	for _, c := range []struct {
		dir, image string
		kinds      []string
	}{
		{".", "ghcr.io/lsnode/lsnode:latest", base},
		{pinned, "REGISTRY/lsnode:1.2.3", base},
		{"../docs/examples/kubernetes", "registry.example.com/app:1",
			slices.Concat(base, []string{"apps/v1 Deployment", "v1 ConfigMap", "v1 Service"})},
	} {
		out := runTool(t, ".", "", binary, "build", c.dir)
		kinds := strings.Split(strings.TrimSpace(check(t, "", "kubernetes", writeBelow(t, t.TempDir(), "built.yaml", out))), "\n")
		if slices.Sort(kinds); !slices.Equal(kinds, slices.Sorted(slices.Values(c.kinds))) {
			t.Errorf("%s has the kinds %q, want %q", c.dir, kinds, c.kinds)
		}
		images := imageLine.FindAllStringSubmatch(out, -1)
		if len(images) == 0 || slices.ContainsFunc(images, func(m []string) bool { return m[1] != c.image }) {
			t.Errorf("%s runs %q, want only %s", c.dir, images, c.image)
		}
	}
}

// writeBelow creates the file name below dir and returns its path.
func writeBelow(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}
