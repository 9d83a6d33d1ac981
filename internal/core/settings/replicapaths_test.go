package settings

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestNodeWithReplicaPathsNamesOlderProxies(t *testing.T) {
	plain := config.Config{Proxies: proxies(":80")}
	listing := plain
	listing.ProxyRules.ReplicaPaths = []string{"/"}
	older := Of(plain)
	delete(older.Digests, "proxy-replica-paths")
	about := func(r *Report) response {
		return response{PredateReplicaPaths: predatingReplicaPaths([]Member{{Name: "member", Report: r}})}
	}
	for name, tt := range map[string]struct {
		own  config.Config
		sent response
		want []string
	}{
		"older primary":                     {listing, response{}, []string{"primary"}},
		"older follower":                    {listing, about(&older), []string{"member"}},
		"current follower without the flag": {listing, about(new(Of(plain))), nil},
		"witness":                           {listing, about(new(Of(config.Config{Witness: true}))), nil},
		"no report":                         {listing, about(nil), nil},
		"this node lacks the flag":          {plain, about(&older), nil},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := json.Marshal(tt.sent)
			testenv.Must(t, err)
			var received response
			testenv.Must(t, json.Unmarshal(text, &received))
			var got []string
			for _, m := range withOlderProxies(api.Settings{}, &tt.own, received.predatingReplicaPaths("primary")).Missing {
				got = append(got, m.Node)
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("older members = %q, want %q", got, tt.want)
			}
		})
	}
}
