package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const siteURL = "http://app.example.com"

// visitor is a browser for which the site's name leads to one host. It follows redirects, and never retries a request.
type visitor struct {
	browser  http.Client
	header   http.Header // sent with every request
	token    string      // the application's token against forged forms
	response http.Header // of the last response
}

func (l *lab) newVisitor(address string) *visitor {
	jar, err := cookiejar.New(nil)
	must(l.t, err)
	transport := &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return l.dial(address) },
		DisableKeepAlives: true, // on a reused connection, the transport would retry a failed read
	}
	return &visitor{
		browser: http.Client{Jar: jar, Transport: transport, Timeout: time.Minute},
		header:  http.Header{"Referer": {siteURL + "/"}},
	}
}

// dial connects to an IP address and port on the lab's network.
func (l *lab) dial(address string) (net.Conn, error) {
	inside, err := os.Open("/run/netns/" + l.name)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	outside, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer outside.Close()

	// The thread must return to its namespace instead of exiting, which would kill the containers that it has started.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Setns(int(inside.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err := unix.Setns(int(outside.Fd()), unix.CLONE_NEWNET); err != nil {
		panic(err)
	}
	return conn, err
}

// send returns the body of a response. A status other than 2xx is an error.
func (v *visitor) send(method, path, contentType, body string) (string, error) {
	req, err := http.NewRequest(method, siteURL+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header = v.header.Clone()
	if contentType != "" {
		req.Header.Set("Content-Type", contentType)
	}
	resp, err := v.browser.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	v.response = resp.Header
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, excerpt(string(text)))
	}
	return string(text), err
}

func (v *visitor) get(path string) (string, error) { return v.send(http.MethodGet, path, "", "") }

// post submits a form, and returns the last group of a pattern that the response must match.
func (v *visitor) post(path string, form url.Values, pattern string) (string, error) {
	page, err := v.send(http.MethodPost, path, "application/x-www-form-urlencoded", form.Encode())
	if err != nil {
		return "", err
	}
	return extract(page, pattern)
}

// find is like post for a GET request.
func (v *visitor) find(path, pattern string) (string, error) {
	page, err := v.get(path)
	if err != nil {
		return "", err
	}
	return extract(page, pattern)
}

func (v *visitor) checkHeader(name, want string) error {
	if got := v.response.Get(name); got != want {
		return fmt.Errorf("the response's %s is %q, want %q", name, got, want)
	}
	return nil
}

// extract returns the last group of a pattern's first match. Many error pages have status 200, so no match is an error.
func extract(page, pattern string) (string, error) {
	match := regexp.MustCompile(pattern).FindStringSubmatch(page)
	if match == nil {
		return "", fmt.Errorf("the response lacks %s: %s", pattern, excerpt(page))
	}
	return match[len(match)-1], nil
}

var markup = regexp.MustCompile(`(?s)(<script.*?</script>|<.*?>|\s)+`)

// excerpt returns the start of a page's text, for an error message.
func excerpt(page string) string { return fmt.Sprintf("%.500s", markup.ReplaceAllString(page, " ")) }
