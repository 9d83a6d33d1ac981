package orm

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// host runs the service in a process.
type host struct {
	t        *testing.T
	settings settings
	api      *api.Client
	process  *exec.Cmd
	// Each request holds a read lock. A deploy takes the write lock, like an operator who drains a host at the load balancer.
	inService sync.RWMutex
}

func startHost(t *testing.T, shared stack, name, token string, peers ...string) *host {
	address := func() string {
		a, err := ports.Address()
		testenv.Must(t, err)
		return a
	}
	s := settings{stack: shared, Name: name, Dir: t.TempDir(), Token: token, Peers: peers, Version: 1,
		Listen: address(), Status: address(), Web: address(), App: address()}
	h := &host{t: t, settings: s, api: &api.Client{Address: s.Status, Token: token}}
	h.start()
	t.Cleanup(func() { _ = h.stop() }) // The last node has no quorum to hand over to.
	return h
}

// start starts the process, and waits until its node is ready.
func (h *host) start() {
	text, err := json.Marshal(h.settings)
	testenv.Must(h.t, err)
	h.process = exec.Command(os.Args[0])
	h.process.Env = []string{serviceVariable + "=" + string(text)}
	h.process.Stderr = h.t.Output()
	h.process.WaitDelay = time.Second // The guard shares the pipe.
	testenv.Must(h.t, h.process.Start())
	testenv.Succeeds(h.t, h.settings.Name+" to be ready", func() error {
		_, err := send(http.DefaultClient, http.MethodGet, h.settings.Status, "/readyz")
		return err
	})
}

func (h *host) stop() error {
	if err := h.process.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := h.process.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return nil
}

// deploy restarts the service with another version.
func (h *host) deploy(version int) {
	h.inService.Lock()
	defer h.inService.Unlock()
	testenv.Must(h.t, h.stop())
	h.settings.Version = version
	h.start()
}

// awaitCluster waits until the host sees a primary and three live voters, and returns its status.
func (h *host) awaitCluster() (status api.Status) {
	testenv.Eventually(h.t, "a primary and three voters", func() bool {
		status, _ = h.api.Status(h.t.Context())
		voters := 0
		for _, member := range status.Nodes {
			if member.Voter && member.Alive {
				voters++
			}
		}
		return voters == 3 && status.Primary != ""
	})
	return status
}

// makePrimary returns once the host's databases are writable.
func (h *host) makePrimary() {
	testenv.Succeeds(h.t, "a switchover to "+h.settings.Name, func() error {
		_, err := h.api.Switchover(h.t.Context(), h.settings.Name, time.Minute)
		return err
	})
	testenv.Eventually(h.t, "the role of primary", func() bool { return h.awaitCluster().Role == api.RolePrimary })
}

// statusError is a response with another status than 200.
type statusError struct {
	code int
	body []byte
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.body) }

// send sends a request without a body, and returns the response's body.
func send(client *http.Client, method, address, path string) ([]byte, error) {
	request, err := http.NewRequest(method, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, &statusError{response.StatusCode, body}
	}
	return body, err
}
