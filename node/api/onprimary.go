package api

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Command is a command that "lsnode on-primary" is running.
type Command struct {
	Program string    `json:"program"`          // the program's name, without its directory and arguments
	Worker  bool      `json:"worker,omitempty"` // it runs with --worker
	Since   time.Time `json:"since"`
}

// CommandRequest describes the command of a client of "lsnode on-primary".
type CommandRequest struct {
	Program string // without arguments, which may hold secrets
	Worker  bool
}

// CommandKind is the instruction in a [CommandStep].
type CommandKind string

// The instructions. Clients ignore others, so that later versions can add some.
const (
	CommandWait    CommandKind = "wait"    // do not start the command yet
	CommandRefuse  CommandKind = "refuse"  // do not start the command; the stream ends
	CommandRun     CommandKind = "run"     // start the command, or let it continue
	CommandStop    CommandKind = "stop"    // stop the worker while it can still write
	CommandDeposed CommandKind = "deposed" // the command can no longer write
)

// CommandStep is one line of the response to [Client.OnPrimary].
type CommandStep struct {
	Kind   CommandKind `json:"step"`
	Reason string      `json:"reason,omitempty"` // with CommandWait and CommandRefuse
	// NoOtherHost is set with CommandRefuse if no other host runs the command either, so that skipping it silently would lose a job.
	NoOtherHost bool `json:"no_other_host,omitempty"`
	// Silence is the time after which the client must assume that the node has failed, unless another step arrives.
	Silence time.Duration `json:"silence_ns"`
	// Grace is how long a worker's processes may take to exit after SIGTERM. It is set with CommandRun and CommandStop.
	Grace time.Duration `json:"grace_ns,omitempty"`
}

// OnPrimary is the request of "lsnode on-primary"; other programs run that command instead. It passes the node's steps to
// the callback until ctx is done or the stream ends, and always returns an error.
func (c *Client) OnPrimary(ctx context.Context, req CommandRequest, each func(CommandStep)) error {
	query := url.Values{"program": {req.Program}, "worker": {strconv.FormatBool(req.Worker)}}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/v1/on-primary", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := bufio.NewReader(resp.Body); ; {
		line, err := lines.ReadSlice('\n')
		if err == io.EOF {
			return fmt.Errorf("the node at %s has ended the request: %w", c.Address, err)
		}
		var step CommandStep
		if err == nil {
			err = json.Unmarshal(line, &step)
		}
		if err != nil {
			return fmt.Errorf("read response of node at %s: %w", c.Address, err)
		}
		each(step)
	}
}
