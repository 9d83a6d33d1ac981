package sink

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/sys/httpclient"
)

const (
	// webhookTimeout is how long a webhook may take to respond.
	webhookTimeout = 20 * time.Second
	// webhookConcurrency limits the concurrent requests to one webhook. Each is for a different database.
	webhookConcurrency = 8
	// maxWebhookEvent limits the size of one event. Together with batchBytes it limits the size of a request.
	maxWebhookEvent = 512 << 10
)

// webhook publishes changes as Standard Webhooks requests.
type webhook struct {
	*Receiver
	client *httpclient.Pool
	slots  chan struct{} // semaphore with one token per request in flight
}

func newWebhook(r *Receiver) *webhook {
	client := &httpclient.Pool{New: func() httpclient.Doer {
		return &http.Client{
			Transport:     httpclient.NewTransport(),
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}}
	return &webhook{Receiver: r, slots: make(chan struct{}, webhookConcurrency), client: client}
}

// requestBody returns the JSON body for messages. It copies the events verbatim, because json.Marshal would
// escape HTML and could make them six times larger than the size limits assume. The body's timestamp is the
// commit time of the last event. If that event has no commit time, the time at which it was read is used.
func requestBody(messages []message) []byte {
	last := &messages[len(messages)-1]
	when := last.read.Truncate(time.Millisecond)
	if committed := last.meta().time; committed > 0 {
		when = time.UnixMilli(committed)
	}
	size := 256
	for _, m := range messages {
		size += len(m.ID) + len(m.Data) + 64
	}
	b := append(make([]byte, 0, size), `{"type":"changes","timestamp":"`...)
	b = when.UTC().AppendFormat(b, time.RFC3339Nano)
	// Database names, IDs and event types contain no characters that JSON escapes.
	b = append(append(append(b, `","data":{"database":"`...), last.database...), `","events":[`...)
	for i, m := range messages {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, `{"id":"`...), m.ID...)
		b = append(append(b, `","event":"`...), m.Event...)
		b = append(append(append(b, `","data":`...), m.Data...), '}')
	}
	return append(b, `]}}`...)
}

// maxBatch implements [publisher].
func (*webhook) maxBatch() int { return 100 }

// publish implements [publisher].
func (w *webhook) publish(ctx context.Context, messages []message, _ func(int)) error {
	select {
	case w.slots <- struct{}{}:
		defer func() { <-w.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for i := range messages {
		if err := messages[i].fit(maxWebhookEvent); err != nil {
			return err
		}
	}
	keys, err := w.keys()
	if err != nil {
		return err
	}
	return w.post(ctx, keys, messages[len(messages)-1].key, requestBody(messages))
}

// post sends one request.
func (w *webhook) post(ctx context.Context, keys [][]byte, id string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url.String(), bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "lsnode")
	request.Header.Set("webhook-id", id)
	request.Header.Set("webhook-timestamp", now)
	request.Header.Set("webhook-signature", sign(keys, id, now, body))
	response, err := w.client.Do(request)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the webhook did not respond within %v; it should respond before processing the changes",
			webhookTimeout)
	}
	if err != nil {
		return withoutURL(err)
	}
	// The response body is not written to, so the error from Close can be ignored.
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10)) // drain the body so that the connection can be reused
	return responseError(response, time.Now())
}

// sign returns the webhook-signature header value, with one signature per key.
func sign(keys [][]byte, id, timestamp string, body []byte) string {
	var all []byte
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		if len(all) > 0 {
			all = append(all, ' ')
		}
		all = base64.StdEncoding.AppendEncode(append(all, "v1,"...), mac.Sum(nil))
	}
	return string(all)
}

// withoutURL strips the request URL from err, because webhook URLs often contain secrets.
func withoutURL(err error) error {
	if where, ok := errors.AsType[*url.Error](err); ok {
		return where.Err
	}
	return err
}

// responseError returns nil for a 2xx response and an error otherwise. The error omits the response body,
// which may echo row data.
func responseError(response *http.Response, now time.Time) error {
	switch code := response.StatusCode; {
	case code/100 == 2:
		return nil
	case code == http.StatusGone:
		return errGone
	case code/100 == 3:
		return fmt.Errorf("the webhook responded with %s; redirects are not followed, so configure its new URL", response.Status)
	}
	err := fmt.Errorf("the webhook responded with %s", response.Status)
	given := response.Header.Get("Retry-After")
	if seconds, bad := strconv.Atoi(given); bad == nil && seconds > 0 {
		return &retryAfterError{err, time.Duration(min(seconds, 1<<30)) * time.Second}
	}
	if at, bad := http.ParseTime(given); bad == nil {
		return &retryAfterError{err, at.Sub(now)}
	}
	return err
}
