package gossip

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

func TestPacketOfOutsideNodeTakesDetour(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		token := secure.NewToken()
		open := func(id string) *transport {
			credentials, err := secure.NewCredentials(token, id)
			if err != nil {
				t.Fatal(err)
			}
			m, err := mux.Listen(virtualtest.Context(t),
				mux.Config{Listen: "127.0.0.1:0", Credentials: credentials, Outside: func() bool { return true }})
			if err != nil {
				t.Fatal(err)
			}
			opened := newTransport(m, netip.AddrPort{}, func(a memberlist.Address) string { return a.Addr })
			t.Cleanup(func() { _, _ = opened.Shutdown(), m.Close() })
			return opened
		}
		replica, voter := open("replica"), open("voter")
		if _, err := replica.DialTimeout(voter.mux.Addr().String(), time.Minute); err != nil {
			t.Fatal(err)
		}
		if _, err := replica.WriteToAddress([]byte("ping"), memberlist.Address{Name: "voter.1", Addr: "127.0.9.9:7400"}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-voter.PacketCh():
		case <-time.After(time.Minute):
			t.Error("the packet went only to the advertised address")
		}
	})
}
