package voter

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// testHost is a primary in epoch 5.
type testHost struct {
	Cluster        // nil, so a request that no test expects panics
	archiving.Role // likewise

	state   state.State
	session *role.Session
}

func (h *testHost) State() *state.State    { return &h.state }
func (h *testHost) Session() *role.Session { return h.session }

// newTestVoter returns a voter whose host has the database "app" at transaction 7, and has not archived it.
func newTestVoter(t *testing.T, url string) (*Archive, *testHost) {
	logger := slog.New(slog.DiscardHandler)
	log, err := txlog.Open(t.TempDir(), txlog.Options{Logger: logger})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, log.Close()) })
	testenv.Must(t, log.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Time: time.Now(), PageSize: 512,
		PageCount: 1, Post: dbtest.At(5, 7)}))
	h := &testHost{session: &role.Session{Ctx: t.Context(), Session: &database.Session{Epoch: 5}}}
	h.session.Archiver = fanout.New(fanout.Destination{URL: url,
		Archiver: archiver.New(archiver.Config{Log: log, Logger: logger, Policy: archiver.Policy{}.WithDefaults()})})
	v := New(&config.Config{Archive: url})
	v.Node, v.Cluster = archiving.Node{Role: h, TXLog: log, Logger: logger}, h
	v.store, v.destination = store.NewMemory(nil), url
	return v, h
}

func TestArchiveVotesOnlyIfItCanReplaceAHost(t *testing.T) {
	const url = "s3://bucket/prefix"
	v, h := newTestVoter(t, url)
	if err := v.Ready(); !errors.Is(err, cluster.ErrNoPrimary) {
		t.Errorf("before the term: %v", err)
	}
	v.BeginTerm(h.session)
	testenv.Must(t, v.Ready())
	h.state.Databases = []string{"app"}
	if err := v.Ready(); err == nil || !strings.Contains(err.Error(), "app is not in the archive yet") {
		t.Errorf("with an unarchived database: %v", err)
	}
	v, h = newTestVoter(t, url+"?conditional-writes=false")
	v.BeginTerm(h.session)
	if err := v.Ready(); !errors.Is(err, config.ErrCannotVote) {
		t.Errorf("without conditional writes: %v", err)
	}
}
