package testcluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestAdviceOfASwitchoverOnAFullPrimaryWorks(t *testing.T) {
	if !long() {
		t.Skip("waits for a shutdown that cannot hand over: LSNODE_LONG=1 runs it")
	}
	t.Parallel()
	w := &smallDiskCluster{world: started(t, 4*time.Minute, testcluster.Options{Small: smallBytes, Args: calm})}
	old := w.world.primary()
	writer := w.writer(old, "bank", "--rate", "200")
	w.waitMore(writer, 10)
	disk := w.DataDisk(old)
	stopFilling := w.keepFull(disk)
	w.waitDiskFull(old)
	w.waitMore(writer, 500) // more than trimming the log can make room for
	w.finish(writer)

	const advice = "stop the application and lsnode there"
	if _, err := w.another(old).Run(w.ctx, "switchover"); err == nil || !strings.Contains(err.Error(), advice) {
		t.Fatalf("switchover: %v, want the advice to %s", err, advice)
	}
	t.Logf("the stop returned: %v", old.Terminate(time.Minute))
	w.world.primary(old)
	stopFilling()
	testenv.Must(t, disk.Free())
	testenv.Must(t, w.StartNode(old))
	if w.verify().Quarantined == 0 {
		t.Error("no commit is in quarantine, want those that did not fit into the log")
	}
}
