package app

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestServiceProbeKeepsTheNameThatReachesTheApplication(t *testing.T) {
	var status, rejected atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.example" {
			rejected.Add(1)
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.WriteHeader(int(status.Load()))
	}))
	defer server.Close()
	probe := serviceProbe{check: healthCheck{url: server.URL}}
	poll := func() error { return probe.poll(t.Context(), []origin{{Host: "gone.example"}, {Host: "shop.example"}}) }
	status.Store(http.StatusOK)
	for range 5 {
		testenv.Must(t, poll())
	}
	status.Store(http.StatusBadGateway)
	testenv.Must(t, poll())
	probe.failingSince = probe.failingSince.Add(-targetGrace)
	if err := poll(); err == nil || rejected.Load() != 2 {
		t.Errorf("poll() = %v after %d rejected requests, want an error after 2", err, rejected.Load())
	}
	for _, next := range []int32{http.StatusOK, http.StatusBadGateway} {
		status.Store(next)
		if err := poll(); err != nil {
			t.Errorf("a recovery does not restart the grace period: %v", err)
		}
	}
	server.Close()
	probe.failingSince = probe.failingSince.Add(-targetGrace)
	if poll() == nil {
		t.Error("silence counts as a response")
	}
}

func TestRestartAppChangesTheServicesHealthPage(t *testing.T) {
	cfg := config.Config{ExecPrimary: "jobs", ExecHealth: "http://127.0.0.1:3000/typo"}
	cfg.Reread = func() (config.Config, error) {
		return config.Config{ExecPrimary: "jobs", ExecHealth: "http://127.0.0.1:3000/up"}, nil
	}
	f := restartFixture{Supervisor: newLoneSupervisor(&role.Roles{Config: &cfg, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})}
	f.service.Store(&serviceFailure{cfg.ExecHealth, errStopping})
	if f.CheckService() == nil {
		t.Error("the failing page is no fault")
	}
	f.restart(time.Minute, never)
	if url, _ := f.servicePage(); url != "http://127.0.0.1:3000/up" || f.CheckService() != nil {
		t.Errorf("after the restart, the page is %s, and the fault is %v", url, f.CheckService())
	}
}

func TestDeadServiceRulesOutAnArchiveFailoverButNotAnElection(t *testing.T) {
	cfg := config.Config{ExecHealth: "http://127.0.0.1:3000/up"}
	a := newLoneSupervisor(&role.Roles{Config: &cfg, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})
	testenv.Must(t, a.CheckSuccessor(t.Context()))
	badGateway := errors.New("status 502")
	a.service.Store(&serviceFailure{cfg.ExecHealth, badGateway})
	if err := a.CheckSuccessor(t.Context()); !errors.Is(err, badGateway) {
		t.Errorf("CheckSuccessor() = %v, want the failure of the health page", err)
	}
	testenv.Must(t, a.CheckPromotable(t.Context()))
}

func TestDeadServiceRanksLowerUnlessTheOtherHostHasNoProxy(t *testing.T) {
	for other, want := range map[Candidate][]string{{}: {"dead"}, {NoProxy: true}: {"dead", "other"}} {
		got := RankedLower(map[string]Candidate{"dead": {ServiceDown: true}, "other": other})
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("beside %+v, %v rank lower, want %v", other, got, want)
		}
	}
}
