package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// ntfyClient publishes messages, and checks that the site keeps those that it has confirmed.
type ntfyClient struct {
	recipe
	attach bool // whether to send each text as an attached file

	mu        sync.Mutex
	confirmed []ntfyMessage
}

type ntfyMessage struct{ id, text string }

// publish sends one message through a host's published port.
func (c *ntfyClient) publish(h *dockerHost) error {
	url, text := "http://"+h.ip+"/notes", fmt.Sprint("note ", time.Now().UnixNano())
	if c.attach {
		url += "?filename=note.txt"
	}
	body, err := c.request("POST", url, text)
	if err != nil {
		return err
	}
	var response struct{ ID string }
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.confirmed = append(c.confirmed, ntfyMessage{response.ID, text})
	return nil
}

// load publishes about five messages a second, spread over the hosts, until the returned function is called.
func (c *ntfyClient) load(hosts ...*dockerHost) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup
	for _, h := range hosts {
		writers.Go(func() {
			for backoff.Sleep(ctx, time.Duration(len(hosts))*200*time.Millisecond) {
				_ = c.publish(h) // hosts are down during some steps
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

// check waits until each host accepts a write. The host must then serve every confirmed message and attachment.
func (c *ntfyClient) check(step string, hosts ...*dockerHost) {
	c.t.Helper()
	var want []ntfyMessage
	for _, h := range hosts {
		c.wait("a write through "+h.name+" after "+step, func() error { return c.publish(h) })
		c.mu.Lock()
		want = slices.Clone(c.confirmed)
		c.mu.Unlock()
		listing, err := c.request("GET", "http://"+h.ip+"/notes/json?poll=1", "")
		testenv.Must(c.t, err)
		// Start with the newest attachment, before a late copy can arrive.
		for _, m := range slices.Backward(want) {
			if !strings.Contains(listing, `"id":"`+m.id+`"`) {
				c.t.Fatalf("after %s, %s lacks the confirmed message %v", step, h.name, m)
			}
			if !c.attach {
				continue
			}
			if got, err := c.request("GET", "http://"+h.ip+"/file/"+m.id, ""); err != nil || got != m.text {
				c.t.Fatalf("after %s, the attachment of %v is %q: %v", step, m, got, err)
			}
		}
	}
	c.t.Logf("after %s, the site has all %d confirmed messages", step, len(want))
}
