package deploy

import (
	"regexp"
	"testing"
)

// Kustomize applies an overlay to the base's output. The example overlay must therefore select the image by the
// name that the base gives it; otherwise its registry and version are silently ignored.
func TestExampleOverlaySelectsBaseImage(t *testing.T) {
	text := read(t, "kustomization.yaml")
	base := regexp.MustCompile(`(?m)^images: .*newName: ([^,]+),`).FindStringSubmatch(text)
	overlay := regexp.MustCompile(`(?m)^# +images: \[\{name: ([^,]+),`).FindStringSubmatch(text)
	if base == nil || overlay == nil || base[1] != overlay[1] {
		t.Errorf("the base has %q, but the example overlay has %q", base, overlay)
	}
}
