//go:build linux && cgo

package setup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/systemd"
)

func TestRecoveryOmitsWhatIsAbsentOrInherited(t *testing.T) {
	source, h, url := newMember(t, "timing: lan\n"), newTestHost(t), writeArchive(t)
	source.expectPlain(true, "exec-primary", "true")
	source.export()
	out := h.configure(Request{Inherit: source.sitePath(), Await: true, Settings: set("archive", url, "adopt-archive", "true")})
	expectText(t, out, "job worker: true", "configured", "!none", "!command:", "!only databases", "!plain systemd service", "!--await")
	h.expectFile(servicePlain, 0o644, "")
}

func TestUnusableDirectoryIsReportedOnce(t *testing.T) {
	h := newTestHost(t)
	h.write("/file", "", 0o644)
	dir := h.root + "/file"
	err := resolved(t, "", "", Request{}).checkPlan(servicePlan{dirs: []string{dir, dir}, needs: systemd.Needs{Choice: systemd.SandboxLifted}})
	if got := strings.Count(fmt.Sprint(err), "is not a directory"); got != 1 {
		t.Errorf("the error appears %d times in: %v", got, err)
	}
}
