package once

import (
	"fmt"

	"github.com/lsnode/lsnode/node/api"
)

// Call identifies the command and the release of a request; see [api.Once] for the fields.
type Call struct {
	Digest   string `json:"digest"`
	ID       string `json:"id"`
	Portable string `json:"portable,omitempty"`
}

// CallOf returns the identity of a request.
func CallOf(req api.Once) Call { return Call{Digest: req.Digest, ID: req.ID, Portable: req.Portable} }

// sameRelease reports whether two calls would share a task.
func (c Call) sameRelease(other Call) bool {
	samePortable := c.Portable != "" && c.Portable == other.Portable
	return c.ID == other.ID || samePortable
}

// filesDiffer returns the reason why a follower would wait in vain, or "". The evidence is that the primary has called the
// same command with another checksum in this deploy. A missing task proves nothing, because the primary's application can
// count as healthy before it calls "lsnode once", and this node's state can lag.
func filesDiffer(v view) (why string) {
	if !v.req.Checksum || v.req.Promote {
		return ""
	}
	for _, primary := range v.primaryCalls {
		if primary.sameRelease(CallOf(v.req)) {
			return ""
		}
		if primary.Digest == v.req.Digest {
			why = fmt.Sprintf("the files of %q differ between the hosts: %s has release %s, but the primary, %s, has restarted with %s; "+
				"copy the same files, including generated migrations, to every host, and run lsnode restart-app again",
				v.req.Command, v.self, v.req.ID, v.primary, primary.ID)
		}
	}
	return why
}
