package daemon

import (
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A crashed primary's file is writable until the restarted node has fenced it. A link that wrote to it would be
// confirmed, and then quarantined.
func TestRestartedPrimaryServesPagesOnlyAfterItsFence(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost, func(l *life) { l.base.ExecOn, l.base.MaxLag = config.ExecAlways, -1 })
		former := s.primary
		for _, h := range s.hosts {
			h.crash(true)
		}
		former.awaitExit()
		db := s.connect(former.path("app"), "rw")
		defer db.Close()
		db.SetMaxOpenConns(1)
		_, err := db.Exec("BEGIN; INSERT INTO orders VALUES(1)") // delays the fence
		testenv.Must(t, err)

		former.start()
		for range 20 {
			page := s.send(former, "GET /page")
			select {
			case <-page.done: // the proxy may not listen yet
				if page.status == http.StatusOK {
					s.fail("a page is served while the file is writable")
				}
			case <-time.After(100 * time.Millisecond):
			}
			time.Sleep(500 * time.Millisecond)
		}
		_, err = db.Exec("ROLLBACK")
		testenv.Must(t, err)
		s.want(http.StatusOK, s.send(former, "GET /page")) // without a quorum
	})
}
