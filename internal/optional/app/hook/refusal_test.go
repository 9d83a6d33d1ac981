package hook

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRefusedKillNamesTheCapability(t *testing.T) {
	testenv.Extended(t, "waits for a hook that cannot be killed")
	if !testenv.InContainer(t, "kill") {
		return
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := run(ctx, "exec "+testenv.AsNobody+"sh -c 'echo up; exec sleep 2'", nil, time.Hour, func(string) { cancel() })
	if err == nil || !strings.Contains(err.Error(), "capability KILL") {
		t.Errorf("run() = %v, want an error that names the capability", err)
	}
}
