package stream

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStreamWithoutALeaderIsNotReportedAsMissing(t *testing.T) {
	testenv.Extended(t, "waits for elections in a NATS cluster")
	servers := jetStreamServers(t, 3, server.Options{})
	stream := newTestStream(t, servers[0].ClientURL(), jetstream.StreamConfig{Replicas: 1})
	leader := slices.IndexFunc(servers, func(s *server.Server) bool { return s.Name() == stream.CachedInfo().Cluster.Leader })
	servers[leader].Shutdown()
	// This sink has never reached the stream, like that of a new primary.
	sink := NewJetStream(t.Context(), servers[(leader+1)%3].ClientURL(), Login{})
	testenv.Eventually(t, "an error that names the stream", func() bool {
		err := sink.Keep(t.Context(), "shop.t", "1", nil, nil)
		if err == nil || errors.Is(err, ErrNotKept) && !strings.Contains(err.Error(), "electing") {
			t.Fatalf("Keep() = %v", err)
		}
		return !errors.Is(err, ErrNotKept) && strings.Contains(err.Error(), "stream shop has no leader")
	})
}

func TestSilenceIsCalledAMissingStreamOnlyOnEvidence(t *testing.T) {
	for name, tt := range map[string]struct {
		permissions   *server.Permissions
		before, after string // the ends of the errors before the stream's creation, and after its deletion
	}{
		"may list streams": {before: ErrNotKept.Error(), after: ErrNotKept.Error()},
		"may only publish": {
			permissions: &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"shop.>"}}},
			before:      "unless one is electing its leader", after: "check its NATS servers and its subjects",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.permissions != nil {
				testenv.Extended(t, "waits for denied requests to time out")
			}
			t.Parallel()
			s := jetStreamServers(t, 1, usersWith(tt.permissions))[0]
			sink := NewJetStream(t.Context(), urlWithUser(s, "sink", "p"), Login{})
			expect := func(want string) {
				t.Helper()
				if err := sink.Keep(t.Context(), "shop.t", "1", nil, nil); err == nil || !strings.HasSuffix(err.Error(), want) {
					t.Errorf("Keep() = %v, want an error that ends in %q", err, want)
				}
			}
			expect(tt.before)
			stream := newTestStream(t, urlWithUser(s, "admin", "p"), jetstream.StreamConfig{})
			testenv.Must(t, sink.Keep(t.Context(), "shop.t", "0", nil, nil))
			testenv.Must(t, stream.js.DeleteStream(t.Context(), "shop"))
			expect(tt.after)
		})
	}
}
