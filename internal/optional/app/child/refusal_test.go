package child

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRefusedSignalIsReportedUntilTheProcessExits(t *testing.T) {
	testenv.Extended(t, "waits for killTimeout")
	if !testenv.InContainer(t, "kill") {
		return
	}
	const server = testenv.AsNobody + "sh -c 'echo $$; exec sleep 100'"
	for name, command := range map[string]string{
		"leader": "exec " + server,
		"member": server + " & wait",
		"daemon": "setsid -f " + server + "; exec sleep 100",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, err := os.Create(filepath.Join(t.TempDir(), "log"))
			testenv.Must(t, err)
			defer log.Close()
			b := runChild(t, Config{Command: command, Grace: 200 * time.Millisecond, Supervise: true,
				Logger: slog.New(slog.NewTextHandler(log, nil))})
			b.path = log.Name()
			pid := b.awaitState("the start", func(s State) bool { return s.Output() != "" }).Output()
			b.c.StopWithDaemons()
			b.eventually("the refusal", func() bool { return strings.Contains(b.notes(), "signal=SIGKILL") && b.c.CheckSignals() != nil })
			if err := b.c.CheckSignals(); !errors.Is(err, syscall.EPERM) {
				t.Errorf("CheckSignals() = %v, want EPERM", err)
			}
			testenv.Must(t, exec.Command("sh", "-c", testenv.AsNobody+"sh -c 'kill "+pid+"'").Run())
			b.halt()
			testenv.Succeeds(t, "the problem ends", b.c.CheckSignals)
			if !strings.Contains(b.notes(), "capability KILL") {
				t.Errorf("the log does not name the capability:\n%s", b.notes())
			}
			if strings.Contains(b.notes(), "killed") {
				t.Errorf("the log claims a kill:\n%s", b.notes())
			}
		})
	}
}
