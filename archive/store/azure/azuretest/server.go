// Package azuretest provides a fake Azure Blob Storage server for tests. The handler holds one container in
// memory and follows the REST API documentation, with the account in the path as in Azurite.
//
//	fake := azuretest.New()
//	server := httptest.NewServer(fake) // az://archive/x?account=lsnode&endpoint=URL/lsnode
//
// Like the service, it validates signatures, metadata names, checksums, block IDs and conditions. Passing
// against it does not prove that lsnode works with the real service.
package azuretest

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The account, credentials and container that the server accepts.
const (
	Account   = "lsnode"
	Key       = "c3RhbmQtaW4gZm9yIGEga2V5IG9mIGFuIGFjY291bnQ="
	SAS       = "sv=2026-06-06&sr=c&sp=racwdl&se=2099-01-01&sig=c2lnbmVk%2B%2F%3D"
	Token     = "token-of-entra"
	Container = "archive"
)

// Conditions selects how the server treats conditional writes.
type Conditions int

// These values select when the server evaluates a write's If-Match or If-None-Match condition. Enforced does so
// atomically with the write, like the real service. Early does so only before reading the body. Ignored never
// does.
const (
	Enforced Conditions = iota
	Early
	Ignored
)

// Server is the fake service. Set its exported fields before the first request.
type Server struct {
	Conditions Conditions
	Page       int  // maximum entries per listing page; default 5000
	Old        bool // Ignore the startFrom listing parameter, as older versions of the service do.

	mu    sync.Mutex
	blobs map[string]*blob // guarded by mu
	last  int              // counter for generating ETags; guarded by mu
}

type blob struct {
	committed bool
	content   []byte
	meta      http.Header
	etag      string
	modified  time.Time
	blocks    map[string][]byte // Uploaded blocks by ID, not yet committed by a block list.
}

// New returns a server with an empty container.
func New() *Server { return &Server{blobs: map[string]*blob{}} }

// fault is an error response.
type fault struct {
	status  int
	code    string
	message string
}

// WriteError writes an error response in the service's format.
func WriteError(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("X-Ms-Error-Code", code)
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w,
		`<?xml version="1.0" encoding="utf-8"?><Error><Code>%s</Code><Message>%s`+"\nRequestId:1\nTime:2</Message></Error>",
		code, message)
}

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Ms-Version", r.Header.Get("X-Ms-Version"))
	f := authenticate(r)
	if f == nil {
		f = s.route(w, r)
	}
	if f != nil {
		WriteError(w, f.status, f.code, f.message)
	}
}

func (s *Server) route(w http.ResponseWriter, r *http.Request) *fault {
	parts := strings.SplitN(strings.TrimPrefix(r.URL.Path, "/"), "/", 3)
	q := r.URL.Query()
	switch {
	case len(parts) < 2 || parts[0] != Account:
		return &fault{400, "InvalidUri", "The requested URI does not represent any resource on the server."}
	case parts[1] != Container:
		return &fault{404, "ContainerNotFound", "The specified container does not exist."}
	case len(parts) == 2 && r.Method == http.MethodGet && q.Get("restype") == "container" && q.Get("comp") == "list":
		return s.list(w, q, r.Header.Get("X-Ms-Version"))
	case len(parts) == 2 || parts[2] == "":
		return &fault{400, "InvalidQueryParameterValue", "Value for one of the query parameters is invalid."}
	}
	name := parts[2]
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return s.get(w, r, name)
	case http.MethodPut:
		return s.put(w, r, name, q)
	case http.MethodDelete:
		s.mu.Lock()
		defer s.mu.Unlock()
		if b := s.blobs[name]; b == nil || !b.committed {
			return absent
		}
		delete(s.blobs, name)
		w.WriteHeader(http.StatusAccepted)
		return nil
	}
	return &fault{405, "UnsupportedHttpVerb", "The resource doesn't support specified Http Verb."}
}

var (
	absent = &fault{404, "BlobNotFound", "The specified blob does not exist."}
	unmet  = &fault{412, "ConditionNotMet", "The condition specified using HTTP conditional header(s) is not met."}
)

// checkConditions returns an error response if the If-Match or If-None-Match condition of a write is not met.
func (s *Server) checkConditions(r *http.Request, name string) *fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkConditionsLocked(r, name)
}

func (s *Server) checkConditionsLocked(r *http.Request, name string) *fault {
	b := s.blobs[name]
	exists := b != nil && b.committed
	if want := r.Header.Get("If-Match"); want != "" && (!exists || b.etag != want) {
		return unmet
	}
	if r.Header.Get("If-None-Match") == "*" && exists {
		return &fault{409, "BlobAlreadyExists", "The specified blob already exists."}
	}
	return nil
}

var identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// metaOf returns the x-ms-meta-* headers of a request, or an error response if a metadata name is invalid.
func metaOf(h http.Header) (http.Header, *fault) {
	meta := http.Header{}
	for name, values := range h {
		if key, ok := strings.CutPrefix(strings.ToLower(name), "x-ms-meta-"); ok {
			if !identifier.MatchString(key) {
				return nil, &fault{400, "InvalidMetadata",
					"The specified metadata is invalid. It has characters that are not permitted."}
			}
			meta[name] = values
		}
	}
	return meta, nil
}

func (s *Server) put(w http.ResponseWriter, r *http.Request, name string, q url.Values) *fault {
	if s.Conditions == Early {
		if f := s.checkConditions(r, name); f != nil {
			return f
		}
	}
	content, err := io.ReadAll(r.Body)
	if err != nil || int64(len(content)) != r.ContentLength {
		return &fault{400, "InvalidInput", "One of the request inputs is not valid."}
	}
	if want := r.Header.Get("Content-Md5"); want != "" {
		if sum := md5.Sum(content); base64.StdEncoding.EncodeToString(sum[:]) != want {
			return &fault{400, "Md5Mismatch",
				"The MD5 value specified in the request did not match with the MD5 value calculated by the server."}
		}
	}
	meta, f := metaOf(r.Header)
	if f != nil {
		return f
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	comp := q.Get("comp")
	if s.Conditions == Enforced && comp != "block" {
		if f := s.checkConditionsLocked(r, name); f != nil {
			return f
		}
	}
	b := s.blobs[name]
	switch comp {
	case "":
		if r.Header.Get("X-Ms-Blob-Type") != "BlockBlob" {
			return &fault{400, "MissingRequiredHeader", "An HTTP header that's mandatory for this request is not specified."}
		}
	case "block":
		return s.stageBlock(w, name, q.Get("blockid"), content)
	case "blocklist":
		if content, f = b.join(content); f != nil {
			return f
		}
	default:
		return &fault{400, "InvalidQueryParameterValue", "Value for one of the query parameters is invalid."}
	}
	s.last++
	b = &blob{committed: true, content: content, meta: meta, etag: fmt.Sprintf(`"0x8D%013X"`, s.last),
		modified: time.Now().UTC().Truncate(time.Second)}
	s.blobs[name] = b
	w.Header().Set("Etag", b.etag)
	w.Header().Set("Last-Modified", b.modified.Format(http.TimeFormat))
	w.WriteHeader(http.StatusCreated)
	return nil
}

// stageBlock stores a block until a block list commits it.
func (s *Server) stageBlock(w http.ResponseWriter, name, id string, content []byte) *fault {
	if raw, err := base64.StdEncoding.DecodeString(id); err != nil || len(raw) == 0 || len(raw) > 64 {
		return &fault{400, "InvalidBlockId", "The specified block ID is invalid. The block ID must be Base64-encoded."}
	}
	b := s.blobs[name]
	if b == nil {
		b = &blob{}
		s.blobs[name] = b
	}
	for other := range b.blocks {
		if len(other) != len(id) {
			return &fault{400, "InvalidBlobOrBlock", "The specified blob or block content is invalid."}
		}
	}
	if b.blocks == nil {
		b.blocks = map[string][]byte{}
	}
	b.blocks[id] = content
	w.WriteHeader(http.StatusCreated)
	return nil
}

// join concatenates the staged blocks named in an XML block list.
func (b *blob) join(list []byte) ([]byte, *fault) {
	var named struct {
		Latest []string `xml:"Latest"`
	}
	if err := xml.Unmarshal(list, &named); err != nil {
		return nil, &fault{400, "InvalidXmlDocument", "XML specified is not syntactically valid."}
	}
	var all bytes.Buffer
	for _, id := range named.Latest {
		if b == nil || b.blocks[id] == nil {
			return nil, &fault{400, "InvalidBlockList", "The specified block list is invalid."}
		}
		all.Write(b.blocks[id])
	}
	return all.Bytes(), nil
}

func (s *Server) get(w http.ResponseWriter, r *http.Request, name string) *fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.blobs[name]
	if b == nil || !b.committed {
		return absent
	}
	h := w.Header()
	from, to, status := 0, len(b.content), http.StatusOK
	if wanted := r.Header.Get("X-Ms-Range"); wanted != "" && r.Method == http.MethodGet {
		first, last, _ := strings.Cut(strings.TrimPrefix(wanted, "bytes="), "-")
		from, _ = strconv.Atoi(first)
		if last != "" {
			n, _ := strconv.Atoi(last)
			to = min(to, n+1)
		}
		if from >= len(b.content) {
			return &fault{416, "InvalidRange", "The range specified is invalid for the current size of the resource."}
		}
		status = http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to-1, len(b.content)))
	}
	for key, values := range b.meta {
		h[key] = values
	}
	h.Set("Etag", b.etag)
	h.Set("Last-Modified", b.modified.Format(http.TimeFormat))
	h.Set("X-Ms-Blob-Type", "BlockBlob")
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.Itoa(to-from))
	w.WriteHeader(status)
	if r.Method == http.MethodGet {
		w.Write(b.content[from:to]) // Write fails only if the client has stopped reading, so the error is ignored.
	}
	return nil
}
