package once

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func (w *fakeCluster) Deploying() bool { return w.deploying }

func (w *fakeCluster) QueryPrimary(context.Context) (Primary, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.primary, nil
}

func (w *fakeCluster) setPrimary(p Primary) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.primary = p
}

func TestDeployingFollowerWaitsOnlyWhileAFailedCommandMayBeRetried(t *testing.T) {
	const overdue = retryPatience + 2*queryInterval
	for name, req := range map[string]api.Once{"--id": {}, "--every-deploy": {EveryDeploy: true, Dir: "/v2"}} {
		runCase(t, name+" is not retried", func(t *testing.T, w *fakeCluster) {
			w.deploying = true
			w.call(t, "n1", req).finish(3)
			follower := w.call(t, "n2", req)
			follower.want(api.OnceWaiting, "failed on n1 with status 3")
			time.Sleep(overdue)
			follower.want(api.OnceFailed, "the primary is not retrying it")
		})
		runCase(t, name+" is retried by a slow deploy", func(t *testing.T, w *fakeCluster) {
			w.deploying = true
			w.call(t, "n1", req).finish(3)
			follower := w.call(t, "n2", req)
			time.Sleep(retryPatience / 2)
			w.setPrimary(Primary{Deploying: true})
			time.Sleep(time.Minute)
			retry := w.call(t, "n1", req)
			w.setPrimary(Primary{})
			time.Sleep(time.Minute)
			retry.finish(0)
			follower.want(api.OnceDone, "already run")
		})
		runCase(t, name+" has not been attempted", func(t *testing.T, w *fakeCluster) {
			w.deploying = true
			follower := w.call(t, "n2", req)
			time.Sleep(time.Minute)
			follower.want(api.OnceWaiting, "runs on the primary")
		})
	}
	runCase(t, "no deploy", func(t *testing.T, w *fakeCluster) {
		w.call(t, "n1", api.Once{}).finish(3)
		follower := w.call(t, "n2", api.Once{Retry: true})
		time.Sleep(time.Minute)
		follower.want(api.OnceWaiting, "runs on the primary")
	})
	runCase(t, "the restored release has the same checksum", func(t *testing.T, w *fakeCluster) {
		in := func(dir string) api.Once { return api.Once{EveryDeploy: true, Dir: dir} }
		w.deploying = true
		for _, host := range []string{"n1", "n2", "n3"} {
			if c := w.call(t, host, in("/v1")); host == "n1" {
				c.finish(0)
			}
		}
		w.call(t, "n1", in("/v2")).finish(3)
		failed, _ := w.State().Task("v1")
		w.setPrimary(Primary{Failed: failed})
		w.deployed = w.State()
		w.call(t, "n1", in("/v1")).finish(0)

		same, next := w.call(t, "n2", in("/v2")), w.call(t, "n3", in("/v3"))
		time.Sleep(overdue)
		same.want(api.OnceFailed, "failed on n1 with status 3")
		next.want(api.OnceWaiting, "runs on the primary")
	})
}
