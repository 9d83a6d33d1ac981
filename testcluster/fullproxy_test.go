package testcluster_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A sole voter is no exception, because another host that has the whole log can get a vote, and become primary.
func TestProxyConfirmsNoWriteThatAFullLogLacks(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "fills disks, and waits for syncs to fail")
	for name, nodes := range map[string]int{"sole voter": 1, "three voters": 3} {
		t.Run(name, func(t *testing.T) {
			w := newWebClusterWith(t, 2*time.Minute, testcluster.Options{Size: nodes, Small: smallBytes, Args: calm})
			w.open()
			primary := w.primary()
			writer := w.writer(primary, "bank", "--rate", "200")
			w.waitMore(writer, 10)
			(&smallDiskCluster{world: w.world}).keepFull(w.DataDisk(primary))
			w.waitDiskFull(primary)
			w.waitMore(writer, 500) // more than trimming the log can make room for
			w.finish(writer)

			_, err := w.request(&http.Client{Timeout: time.Minute}, http.MethodPost, w.fronts[primary], 1)
			if status, ok := errors.AsType[*statusError](err); !ok || status.code != http.StatusBadGateway {
				t.Errorf("the write returns %v, want status 502", err)
			}
		})
	}
}
