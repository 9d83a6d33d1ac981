package s3_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// cloudStorage emulates Google Cloud Storage as documented. A write can be conditional only on the object's
// generation number (x-goog-if-generation-match), and is rejected if it has x-amz-… headers.
type cloudStorage struct {
	mu         sync.Mutex
	generation int
	objects    map[string]cloudObject
}

type cloudObject struct {
	content    []byte
	generation string
	meta       http.Header
	modified   time.Time
}

func (c *cloudStorage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.Header().Set("X-Guploader-Uploadid", "x")
	key, q := strings.TrimPrefix(r.URL.Path, "/"+s3server.Bucket+"/"), r.URL.Query()
	o, there := c.objects[key]
	switch {
	// Reject batch deletes, which Google lacks, and multipart uploads, which the store must not use with
	// Google.
	case r.Method == http.MethodPost || q.Has("uploads") || q.Has("uploadId"):
		w.WriteHeader(http.StatusBadRequest)
	case q.Has("list-type"):
		c.list(w, q.Get("prefix"), max(q.Get("start-after"), q.Get("continuation-token")), q.Has("delimiter"))
	case r.Method == http.MethodPut:
		c.put(w, r, key, body)
	case r.URL.Path == "/"+s3server.Bucket:
		w.WriteHeader(http.StatusOK)
	case !there:
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodDelete:
		delete(c.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case len(o.content) == 0 && r.Header.Get("Range") != "":
		w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
	default:
		maps.Copy(w.Header(), o.meta)
		w.Header().Set("X-Goog-Generation", o.generation)
		w.Header().Set("Etag", `"of the content"`)
		http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.content))
	}
}

func (c *cloudStorage) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	meta, old := http.Header{}, "0"
	for name, v := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") { // Google rejects a request that mixes x-amz-… and x-goog-… headers.
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		if strings.HasPrefix(name, "X-Goog-Meta-") {
			meta[name] = v
		}
	}
	if o, ok := c.objects[key]; ok {
		old = o.generation
	}
	switch condition := r.Header.Get("X-Goog-If-Generation-Match"); {
	case !signedForGoogle(r):
		w.WriteHeader(http.StatusForbidden)
	case condition != "" && condition != old:
		w.WriteHeader(http.StatusPreconditionFailed)
	default:
		c.generation++
		o := cloudObject{content: body, generation: strconv.Itoa(1000 + c.generation), meta: meta, modified: time.Now()}
		c.objects[key] = o
		w.Header().Set("X-Goog-Generation", o.generation)
	}
}

func (c *cloudStorage) list(w http.ResponseWriter, prefix, after string, delimited bool) {
	var page []string
	last, more := after, false
	for _, key := range slices.Sorted(maps.Keys(c.objects)) {
		rest, ok := strings.CutPrefix(key, prefix)
		entry := fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size><LastModified>2026-01-02T03:04:05Z</LastModified></Contents>", key, len(c.objects[key].content))
		if folder, _, cut := strings.Cut(rest, "/"); cut && delimited {
			key = prefix + folder + "/"
			entry = "<CommonPrefixes><Prefix>" + key + "</Prefix></CommonPrefixes>"
		}
		if !ok || key <= last {
			continue
		}
		if more = len(page) == 1000; more {
			break
		}
		page, last = append(page, entry), key
	}
	fmt.Fprintf(w, "<ListBucketResult><KeyCount>%d</KeyCount><IsTruncated>%t</IsTruncated><NextContinuationToken>%s</NextContinuationToken>%s</ListBucketResult>",
		len(page), more, last, strings.Join(page, ""))
}

// signedForGoogle reports whether r carries a valid Google signature, by recomputing it.
func signedForGoogle(r *http.Request) bool {
	rest, ok := strings.CutPrefix(r.Header.Get("Authorization"), "GOOG4-HMAC-SHA256 Credential="+s3server.AccessKey+"/")
	parts := strings.Split(rest, ", ")
	if !ok || len(parts) != 3 {
		return false
	}
	headers := strings.TrimPrefix(parts[1], "SignedHeaders=")
	text := r.Method + "\n" + r.URL.Path + "\n" + r.URL.RawQuery + "\n"
	for name := range strings.SplitSeq(headers, ";") {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		text += name + ":" + value + "\n"
	}
	text += "\n" + headers + "\n" + r.Header.Get("X-Goog-Content-Sha256")
	hash := sha256.Sum256([]byte(text))
	text = "GOOG4-HMAC-SHA256\n" + r.Header.Get("X-Goog-Date") + "\n" + parts[0] + "\n" + hex.EncodeToString(hash[:])
	key := []byte("GOOG4" + s3server.SecretKey)
	for _, part := range append(strings.Split(parts[0], "/"), text) {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(part))
		key = h.Sum(nil)
	}
	return parts[2] == "Signature="+hex.EncodeToString(key)
}

// TestCloudStorage runs the conformance suite against the Google Cloud Storage emulation.
func TestCloudStorage(t *testing.T) {
	testenv.Extended(t, "is slow")
	storetest.Run(t, func(t *testing.T) (first, second store.Store) {
		fake := httptest.NewServer(&cloudStorage{objects: map[string]cloudObject{}})
		t.Cleanup(fake.Close)
		o := options(fake.URL)
		first, second = open(t, o), open(t, o)
		// List once before writing. The store then recognizes the server as Google Cloud Storage by its
		// response headers, and sends Google's form of conditional writes.
		for _, s := range []store.Store{first, second} {
			if listed(t, s, "") != "" {
				t.Fatal("it is not empty")
			}
		}
		return first, second
	}, storetest.Options{Large: 6 << 20})
}

// Google Cloud Storage needs its own headers for conditional writes. CheckRace must pass even on a new client
// that has not yet recognized the server as Google's.
func TestCloudStorageRaceFirst(t *testing.T) {
	testenv.Extended(t, "is slow")
	fake := httptest.NewServer(&cloudStorage{objects: map[string]cloudObject{}})
	defer fake.Close()
	if err := store.CheckRace(t.Context(), open(t, options(fake.URL))); err != nil {
		t.Error(err)
	}
}
