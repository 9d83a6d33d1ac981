package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

func (s *Server) status(w http.ResponseWriter, r *http.Request) {
	timeout, err := durationParam(r, "cluster", 0)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	if timeout == 0 || s.cfg.ClusterStatus == nil {
		writeJSON(w, http.StatusOK, normalised(s.cfg.Backend.Status(r.Context())))
	} else if release, ok := s.acquireWaitSlot(w, "check the cluster"); ok {
		defer release()
		writeJSON(w, http.StatusOK, normalised(s.cfg.ClusterStatus(r.Context(), timeout)))
	}
}

// normalised returns the status with nil lists replaced by empty ones, so that they are not encoded as
// null. An unset archive or guard state becomes "off".
func normalised(s api.Status) api.Status {
	s.Disks, s.Nodes, s.Databases = orEmpty(s.Disks), orEmpty(s.Nodes), orEmpty(s.Databases)
	s.Archive.Databases = orEmpty(s.Archive.Databases)
	for i, p := range s.Archive.Places {
		// Replace a nil p.Databases with an empty slice, so that it is not encoded as null. Do not assign
		// unconditionally. An already normalized status may be shared with other goroutines, and writing to it
		// would be a data race.
		if p.Databases == nil {
			s.Archive.Places[i].Databases = []api.ArchiveDatabase{}
		}
	}
	s.Archive.State = cmp.Or(s.Archive.State, api.ArchiveOff)
	s.Guard.State = cmp.Or(s.Guard.State, api.GuardOff)
	return s
}

// orEmpty replaces a nil slice with an empty one, which JSON encodes as [] instead of null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	o := s.cfg.Backend.Overview(r.Context())
	o.Status = normalised(o.Status)
	o.Nodes, o.Restorable = orEmpty(slices.Clone(o.Nodes)), orEmpty(o.Restorable)
	for i, n := range o.Nodes {
		o.Nodes[i].Databases, o.Nodes[i].Lag.MS = orEmpty(n.Databases), orEmpty(n.Lag.MS)
	}
	writeJSON(w, http.StatusOK, o)
}

func (s *Server) history(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.cfg.Backend.History(r.Context()))
}
