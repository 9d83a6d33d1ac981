package daemon

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
)

func TestForwardedUploadReusesTheConnectionToThePrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const roundTrip = 50 * time.Millisecond
		s := openIdleShop(t, proxy.Rules{NoSync: true}, thirdHost, func(l *life) { l.roundTrip = roundTrip })
		s.pass(time.Second)
		upload := func() *shopVisit {
			chunked := io.MultiReader(strings.NewReader(strings.Repeat("a", 2<<20))) // too large for the proxy to add its length
			return s.upload(s.hosts[1], "POST /page", chunked)
		}
		s.want(http.StatusOK, upload())
		// One round trip requests the body, and one delivers it. A new connection would add its handshake.
		s.wantWithin(2*roundTrip, 2*roundTrip+roundTrip/2, http.StatusOK, upload())
	})
}
