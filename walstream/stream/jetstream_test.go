package stream

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestJetStreamNamesADeniedPermissionAndRecovers(t *testing.T) {
	only := &server.SubjectPermission{Allow: []string{"other.>"}}
	for name, tt := range map[string]struct {
		permissions server.Permissions
		want        string
	}{
		"subscribe": {server.Permissions{Subscribe: only}, "to subscribe to _INBOX.>"},
		"publish":   {server.Permissions{Publish: only}, `Publish to "shop.app"`},
	} {
		t.Run(name, func(t *testing.T) {
			options := func(p *server.Permissions) server.Options {
				return server.Options{Users: []*server.User{{Username: "sink", Password: "p", Permissions: p}, {Username: "stream", Password: "p"}}}
			}
			s := natsWith(t, options(&tt.permissions))
			// Only a plain subscriber acknowledges, because the server checks permissions before JetStream sees a message.
			stream, err := nats.Connect(urlWithUser(s, "stream", "p"))
			testenv.Must(t, err)
			defer stream.Close()
			_, err = stream.Subscribe("shop.>", func(m *nats.Msg) { _ = m.Respond([]byte(`{"stream":"shop","seq":1}`)) })
			testenv.Must(t, err)
			testenv.Must(t, stream.Flush())

			js := NewJetStream(t.Context(), urlWithUser(s, "sink", "p"), Login{})
			keep := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				return js.Keep(ctx, "shop.app", "1", nil, nil)
			}
			testenv.Eventually(t, "an error with "+tt.want, func() bool {
				err = keep()
				return err != nil && strings.Contains(err.Error(), tt.want)
			}, func() any { return err })

			reload(t, s, options(nil))
			testenv.Eventually(t, "success once the permission is granted", func() bool { return keep() == nil })
		})
	}
}
