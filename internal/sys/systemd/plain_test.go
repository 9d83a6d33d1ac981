//go:build linux

package systemd

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A restriction that the unit gains must be lifted too, or be added to this test's list.
func TestPlainServiceResetsEveryRestrictionOfTheUnit(t *testing.T) {
	stays := strings.Fields(`Type User Group EnvironmentFile ExecStart ExecReload Restart RestartSec TimeoutStopSec NotifyAccess
		KillMode OOMScoreAdjust OOMPolicy LimitNOFILE LimitMEMLOCK UMask StateDirectory StateDirectoryMode ConfigurationDirectory
		RuntimeDirectory RuntimeDirectoryMode AmbientCapabilities ProcSubset KeyringMode SystemCallErrorNumber`)
	unit, err := os.ReadFile("../../../deploy/lsnode.service")
	testenv.Must(t, err)
	for _, d := range parseDropIn("the unit", string(unit)) {
		if reset := strings.Contains(PlainService(false), "\n"+d.Key+"="); reset == slices.Contains(stays, d.Key) {
			t.Errorf("%s is reset: %t", d, reset)
		}
	}
	if strings.Contains(PlainService(true), "CapabilityBoundingSet") {
		t.Error("root does not keep the unit's bounding set")
	}
}

func TestPlainPreludeYieldsToTheOperator(t *testing.T) {
	for name, c := range map[string]struct{ dropIn, umask, want string }{
		"default":        {"", "027", "0022\nsurvived\n"},
		"own umask":      {"UMask=0027", "027", "0027\nsurvived\n"},
		"unread drop-in": {"", "077", "0077\nsurvived\n"},
		"own SIGPIPE":    {"IgnoreSIGPIPE=false", "027", "0022\n"},
	} {
		script := "umask " + c.umask + "; " + serviceDropIn("override.conf", c.dropIn).PlainPrelude() + "umask; kill -PIPE $$; echo survived"
		if out, _ := exec.Command("sh", "-c", script).Output(); string(out) != c.want {
			t.Errorf("%s: the program prints %q, want %q", name, out, c.want)
		}
	}
}

func TestLiftedSandboxLeavesRestrictionsToTheOperator(t *testing.T) {
	needs := Needs{Program: true, Choice: SandboxLifted, Strict: true, Writes: []string{"/srv/app", "/opt/app"},
		DropIns: serviceDropIn("override.conf", "MemoryDenyWriteExecute=yes\nProtectHome=yes")}
	const want = "[Service]\nReadWritePaths=-/srv -/mnt \"-/opt/app\"\nX-Sandbox=lifted\n"
	if got := Sandbox(needs); got != want {
		t.Errorf("Sandbox() = %q, want %q", got, want)
	}
}
