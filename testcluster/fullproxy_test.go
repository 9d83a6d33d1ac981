package testcluster_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// fillPrimaryLog starts a site, and keeps the disk of its primary's log full until that log refuses commits.
func fillPrimaryLog(t *testing.T, nodes int) (w *webCluster, primary *testcluster.Node, free func()) {
	testenv.Extended(t, "fills disks")
	w = newWebClusterWith(t, 2*time.Minute, testcluster.Options{Size: nodes, Small: smallBytes, Args: calm}, "--proxy-hold", "2s")
	w.open()
	primary = w.primary()
	writer := w.writer(primary, "bank", "--rate", "200")
	w.waitMore(writer, 10)
	stop := (&smallDiskCluster{world: w.world}).keepFull(w.DataDisk(primary))
	w.waitDiskFull(primary)
	w.waitMore(writer, 500) // more than trimming the log can make room for
	w.finish(writer)
	return w, primary, func() { stop(); testenv.Must(t, w.DataDisk(primary).Free()) }
}

func TestProxyHoldsWritesWhileTheLogRefusesCommits(t *testing.T) {
	t.Parallel()
	w, primary, free := fillPrimaryLog(t, 3)
	client := &http.Client{Timeout: time.Minute}
	_, err := w.request(client, http.MethodPost, w.fronts[primary], 1)
	if status, ok := errors.AsType[*statusError](err); !ok || status.code != http.StatusServiceUnavailable {
		t.Errorf("the write returns %v, want status 503", err)
	}
	free()
	testenv.Succeeds(t, "a write once the log has room", func() error {
		_, err := w.request(client, http.MethodPost, w.fronts[primary], 1)
		return err
	})
}

func TestSoleVoterConfirmsWritesWhileItsLogIsFull(t *testing.T) {
	t.Parallel()
	w, primary, free := fillPrimaryLog(t, 1)
	client := &http.Client{Timeout: time.Minute}
	for range 3 {
		_, err := w.request(client, http.MethodPost, w.fronts[primary], 1)
		testenv.Must(t, err)
	}
	free()
	testenv.Must(t, w.WaitSettled(w.ctx))
	_, err := w.request(client, http.MethodPost, w.fronts[primary], 1)
	testenv.Must(t, err)
}
