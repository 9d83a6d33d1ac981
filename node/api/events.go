package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/lsnode/lsnode/internal/core/events"
)

// Event is an entry of a node's event log.
type Event = events.Event

// Events passes the node's events to the callback. The since argument is the ID of the event after which to
// start. If it is negative, the stream starts with the next event.
//
// Events returns when the request fails, ctx is done, the callback returns an error, or the node closes the
// stream. In the last case the error is io.EOF or the connection's error. If the stream ends because the token
// was rotated and the client has the new token, Events resumes automatically.
func (c *Client) Events(ctx context.Context, since int64, each func(Event) error) error {
	return c.acrossRotations(func() (lost bool, err error) {
		var stopped error
		err = c.streamEvents(ctx, since, func(e Event) error {
			if e.ID != 0 {
				since = int64(e.ID)
			}
			stopped = each(e)
			return stopped
		})
		return stopped == nil && ctx.Err() == nil, err
	})
}

// streamEvents reads events from one connection.
func (c *Client) streamEvents(ctx context.Context, since int64, each func(Event) error) error {
	query := url.Values{}
	if since >= 0 {
		query.Set("since", strconv.FormatInt(since, 10))
	}
	stream, err := c.openEvents(ctx, query)
	if err != nil {
		return err
	}
	defer stream.Close()
	in := events.NewReader(stream)
	for {
		e, err := in.Next()
		if err != nil {
			return err
		}
		if err := each(e); err != nil {
			return err
		}
	}
}

// openEvents requests an event stream and returns the response body.
func (c *Client) openEvents(ctx context.Context, query url.Values) (io.ReadCloser, error) {
	resp, err := c.open(ctx, request{method: http.MethodGet, path: "/v1/events", query: query})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
