package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// withHost returns a copy of u that points to host over plain HTTP.
func withHost(u *url.URL, host string) *url.URL {
	to := *u
	to.Scheme, to.Host = "http", host
	return &to
}

// processResponse prepares an application's response for the client or the forwarding proxy. It adds a bookmark
// header, which identifies the newest commits that the application may have seen. Paths that are configured as
// not using a database get no bookmark. If processResponse returns an error, the response is discarded.
func (t *delivery) processResponse(resp *http.Response) error {
	local := resp.Request.URL.Host == applicationHost
	var marks Marks
	switch {
	case t.class == passthrough:
		stripInternalHeaders(resp.Header)
		resp.Header.Del(HeaderBookmark)
		return nil
	case local:
		stripInternalHeaders(resp.Header)
		var err error
		marks, err = t.responseMarks(resp.Request.Context())
		if err != nil && resp.StatusCode < http.StatusInternalServerError {
			return err
		}
		// An error here means that the request's commits may be lost. But the application responded with 5xx,
		// so it has not promised the client any commit. Pass the response on, and report the database positions
		// as unknown.
		if err != nil {
			marks = Marks{Unknown: true}
		}
		_, name := t.p.cfg.Cluster.Self()
		resp.Header.Set(headerNode, name)
	default:
		err := peerError(resp.Header)
		if err != nil {
			return err
		}
		if marks, err = ParseMarks(resp.Header.Get(HeaderBookmark), ""); err != nil {
			return fmt.Errorf("read the primary's bookmark: %w", err)
		}
	}
	if t.fromPeer {
		resp.Header.Set(HeaderBookmark, marks.String())
		return nil
	}
	t.setBookmark(resp, marks)
	return nil
}

// setBookmark writes the given database positions to the response's Lsnode-Bookmark header and, where needed,
// to its cookies.
func (t *delivery) setBookmark(resp *http.Response, marks Marks) {
	text := marks.String()
	if text == "" {
		resp.Header.Del(HeaderBookmark)
		return
	}
	resp.Header.Set(HeaderBookmark, text)
	// The client's cookies record which commits it has seen, and a follower serves its reads only if it has
	// those commits. If the commits were lost or are unknown, no follower ever qualifies. Replace the cookies
	// in that case, so that the client's reads can return to the followers.
	renew := t.marksLost || t.marks.Unknown
	if t.class == write || renew {
		resp.Header.Add("Set-Cookie", cookie(CookieBookmark, text).String())
	}
	// Do not set the Lsnode-Seen cookie on a response that shared caches may store.
	shared := strings.Contains(resp.Header.Get("Cache-Control"), "public") ||
		strings.Contains(resp.Header.Get("Cache-Control"), "s-maxage")
	if t.class != write && (renew || marks.Unknown || marks.aheadOf(t.marks)) && !shared {
		resp.Header.Add("Set-Cookie", cookie(CookieSeen, text).String())
	}
}

// responseMarks returns the bookmark for a response from the local application: for each database, the newest
// commit that the application may have seen. If the proxy is configured to confirm writes, responseMarks also
// waits until a quorum has the request's commits.
func (t *delivery) responseMarks(ctx context.Context) (Marks, error) {
	if t.writable == 0 {
		return t.p.cfg.Cluster.Seen(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	marks, err := t.p.cfg.Cluster.Committed(ctx, t.writable)
	switch {
	case err != nil && t.class != write:
		return Marks{Unknown: true}, nil
	case errors.Is(err, ErrDeposed):
		return Marks{}, err
	case err != nil:
		// The application has handled the write, but lsnode cannot tell which commits it made. The proxy
		// therefore cannot know when a follower is fresh enough for this client.
		t.p.cfg.Logger.Warn("the response to a write has no bookmark; the client's reads go to the primary until it receives one",
			"error", err)
		marks = Marks{Unknown: true}
	}
	if t.class == write && t.p.cfg.Rules.Sync {
		return marks, t.sync(ctx, marks)
	}
	return marks, nil
}

// syncBaseline returns the local database positions before a request is delivered, so that [delivery.sync]
// can tell which databases have advanced since. It returns empty Marks if Rules.Sync is off.
func (p *Proxy) syncBaseline() Marks {
	if !p.cfg.Rules.Sync {
		return Marks{}
	}
	return p.cfg.Cluster.Seen()
}

// sync waits until a quorum has the commits of a write request on disk. It takes the database positions after
// the request, and skips databases that did not change during the request. It fails if those positions could
// not be determined.
func (t *delivery) sync(ctx context.Context, marks Marks) error {
	if marks.Unknown {
		return fmt.Errorf("%w: they cannot currently be replicated", errUnconfirmed)
	}
	for name, pos := range marks.At {
		if pos.Compare(t.before.At[name]) <= 0 {
			continue
		}
		if err := t.p.cfg.Cluster.Sync(ctx, name); err != nil {
			return fmt.Errorf("%w: %w", errUnconfirmed, err)
		}
	}
	return nil
}

// Kinds of failure that the primary reports to the forwarding proxy in the Lsnode-Failed header.
const (
	failedRefused = "refused" // the application did not receive the request
	// failedBroken means that the primary's proxy got no usable response from its application, which may have
	// received the request.
	failedBroken    = "broken"
	failedUncertain = "uncertain" // the application responded, but its commits may be lost
)

// peerError returns the failure that the primary reported in a response's Lsnode-Failed header, or nil if
// there is none.
func peerError(h http.Header) error {
	kind, why, _ := strings.Cut(h.Get(headerFailed), ": ")
	switch kind {
	case "":
		return nil
	case failedRefused:
		return fmt.Errorf("%w: %s", errRefused, why)
	case failedUncertain:
		return fmt.Errorf("%w: %s", errUnconfirmed, why)
	}
	return fmt.Errorf("%w: %s", errBroken, why)
}
