package proxy

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/listener"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestShutdownServesTheFirstRequestOfAnAcceptedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		ln := listener.NewInbox()
		ended := make(chan error, 1)
		go func() {
			ended <- run(ctx, ln, http.NotFoundHandler(), nil, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false })
		}()
		dial := func() net.Conn {
			conn, accepted := net.Pipe()
			ln.Offer(accepted)
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		client := dial()
		dial() // stays unused, and must not block the shutdown
		time.Sleep(time.Second)
		stop()
		synctest.Wait()

		_, err := io.WriteString(client, "POST / HTTP/1.1\r\nHost: site\r\nContent-Length: 0\r\n\r\n")
		testenv.Must(t, err)
		response, err := http.ReadResponse(bufio.NewReader(client), nil)
		if err != nil || !response.Close {
			t.Errorf("got %+v, %v; want a response that ends the connection", response, err)
		}
		testenv.Must(t, <-ended)
	})
}
