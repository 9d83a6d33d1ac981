package azuretest

import (
	"encoding/base64"
	"encoding/xml"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

type enumeration struct {
	XMLName xml.Name `xml:"EnumerationResults"`
	Prefix  string
	Blobs   struct {
		Blob       []listed
		BlobPrefix []folder
	}
	NextMarker string
}

type folder struct{ Name string }

type listed struct {
	Name       string
	Properties struct {
		Modified string `xml:"Last-Modified"`
		Etag     string
		Length   int `xml:"Content-Length"`
		BlobType string
	}
}

// startFromSince is the first API version that supports the startFrom parameter.
const startFromSince = "2026-02-06"

// list responds with one page of a listing. The continuation marker is encoded because clients must treat
// it as opaque.
func (s *Server) list(w http.ResponseWriter, q url.Values, version string) *fault {
	limit := 5000
	if s.Page > 0 {
		limit = s.Page
	}
	if text := q.Get("maxresults"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n <= 0 {
			return &fault{400, "OutOfRangeQueryParameterValue",
				"One of the query parameters specified in the request URI is outside the permissible range."}
		}
		limit = min(limit, n)
	}
	marker, err := base64.StdEncoding.DecodeString(q.Get("marker"))
	if err != nil {
		return &fault{400, "InvalidQueryParameterValue", "Value for one of the query parameters is invalid."}
	}
	from := string(marker)
	if version >= startFromSince && !s.Old {
		from = max(from, q.Get("startFrom"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	page := enumeration{Prefix: q.Get("prefix")}
	n, last := 0, ""
	for _, name := range slices.Sorted(maps.Keys(s.blobs)) {
		rest, ok := strings.CutPrefix(name, page.Prefix)
		if b := s.blobs[name]; !ok || !b.committed {
			continue
		}
		entry := name
		if d := q.Get("delimiter"); d != "" {
			if above, _, found := strings.Cut(rest, d); found {
				entry = page.Prefix + above + d
			}
		}
		if entry < from || entry == last {
			continue
		}
		if n == limit {
			page.NextMarker = base64.StdEncoding.EncodeToString([]byte(entry))
			break
		}
		last = entry
		n++
		if entry != name {
			page.Blobs.BlobPrefix = append(page.Blobs.BlobPrefix, folder{entry})
			continue
		}
		b, l := s.blobs[name], listed{Name: name}
		l.Properties.Modified, l.Properties.Length = b.modified.Format(http.TimeFormat), len(b.content)
		l.Properties.Etag, l.Properties.BlobType = strings.Trim(b.etag, `"`), "BlockBlob"
		page.Blobs.Blob = append(page.Blobs.Blob, l)
	}
	w.Header().Set("Content-Type", "application/xml")
	if err := xml.NewEncoder(w).Encode(page); err != nil {
		return &fault{500, "InternalError", err.Error()}
	}
	return nil
}
