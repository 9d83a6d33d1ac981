package app

import (
	"fmt"
	"io"
	"net/http"
	"time"
)

// syncTimeout limits how long the application waits for its node to confirm that commits are durable on a
// quorum. Without the limit, a hung node would hang the application.
const syncTimeout = 2 * time.Second

// syncer asks the application's local node, over HTTP, to confirm that earlier commits are durable on a quorum.
type syncer struct {
	url    string
	client http.Client
}

func newSyncer(url string) *syncer {
	return &syncer{url: url, client: http.Client{Timeout: syncTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1}}}
}

// sync returns nil once the node has acknowledged that all earlier commits are durable on a quorum.
func (s *syncer) sync() error {
	res, err := s.client.Post(s.url, "", nil)
	if err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, io.LimitReader(res.Body, 1<<16)); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("sync: %s", res.Status)
	}
	return nil
}
