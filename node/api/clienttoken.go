package api

import (
	"context"
	"net/http"
)

// maxTokenRetries bounds how often a request is repeated with another token: once with [Client.Reserve]'s token,
// and once if that token was rotated at the same moment.
const maxTokenRetries = 2

// token returns the token to send with the first attempt at a request.
func (c *Client) token() string {
	if c.TokenFile != "" {
		if token, err := ReadToken(c.TokenFile); err == nil {
			return token
		}
	}
	return c.Token
}

// newestToken returns the token to send to a node that requires one.
func (c *Client) newestToken() string {
	if token := c.token(); token != "" || c.Reserve == nil {
		return token
	}
	return c.Reserve()
}

// sendRequest returns the response to a request; the caller closes its body. If the node rejects the token and the
// client has a newer one, the request is repeated. That is safe because a rejected request has changed nothing.
func (c *Client) sendRequest(ctx context.Context, q request) (*http.Response, error) {
	token := c.token()
	for retries := 0; ; retries++ {
		resp, err := c.sendWith(ctx, token, q)
		if err != nil || retries == maxTokenRetries ||
			resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusForbidden {
			return resp, err
		}
		next := c.newestToken()
		if next == "" || next == token {
			return resp, nil
		}
		_ = resp.Body.Close()
		token = next
	}
}

// acrossRotations calls attempt, and calls it again if it lost its connection while the client's token changed.
// A node closes long-lived connections when it retires their token.
func (c *Client) acrossRotations(attempt func() (lost bool, err error)) error {
	for {
		token := c.newestToken()
		if lost, err := attempt(); !lost || c.newestToken() == token {
			return err
		}
	}
}
