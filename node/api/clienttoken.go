package api

import (
	"context"
	"net/http"
)

// maxTokenRetries limits how often a rejected request is repeated with another token. A request may need one
// retry because it had no token, and a second because of a concurrent token rotation.
const maxTokenRetries = 2

// token returns the token to send with the first attempt at a request.
func (c *Client) token() string {
	if c.TokenFile != "" {
		if token, err := ReadToken(c.TokenFile); err == nil {
			return token
		}
	} else if c.TokenDir != "" {
		if token, err := LocalToken(c.TokenDir); err == nil {
			return token
		}
	}
	return c.Token
}

// newestToken returns the token with which to retry a rejected request. It rereads the token's file, because
// the token may have been rotated. It falls back to Client.Token, and then to the Client.Reserve callback.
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

// During a token rotation, the node closes connections that use the old token. acrossRotations reconnects when
// that happens. It calls the attempt function, which runs one connection. The call is repeated if the
// connection was lost and the client's token has changed meanwhile.
func (c *Client) acrossRotations(attempt func() (lost bool, err error)) error {
	for {
		token := c.newestToken()
		if lost, err := attempt(); !lost || c.newestToken() == token {
			return err
		}
	}
}
