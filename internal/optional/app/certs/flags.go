package certs

import (
	"cmp"
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/config"
)

// DefaultDirectory is the ACME directory of Let's Encrypt.
const DefaultDirectory = "https://acme-v02.api.letsencrypt.org/directory"

// Flags holds a host's --https and --https-acme. An empty field means that the flag is absent.
type Flags struct {
	Names     []string `json:"names,omitempty"` // a result of [config.HTTPSNames]
	Directory string   `json:"directory,omitempty"`
}

// FlagsOf returns the flags in a node's configuration.
func FlagsOf(c *config.Config) Flags {
	return Flags{Names: config.HTTPSNames(c.HTTPS), Directory: c.HTTPSACME}
}

// IsZero reports whether both flags are absent.
func (f Flags) IsZero() bool { return len(f.Names) == 0 && f.Directory == "" }

// IsOff reports whether the flags end HTTPS.
func (f Flags) IsOff() bool { return slices.Equal(f.Names, []string{config.HTTPSOff}) }

// Without returns f without each flag that has the same value in other.
func (f Flags) Without(other Flags) Flags {
	if slices.Equal(f.Names, other.Names) {
		f.Names = nil
	}
	if f.Directory == other.Directory {
		f.Directory = ""
	}
	return f
}

// withFlags returns the record with a host's changed flags applied. Other names or another authority end any wait. The same
// names, or the first ones after "off", end only the backoff, but no wait that the authority has requested.
func withFlags(h state.HTTPS, changed Flags) state.HTTPS {
	if directory := cmp.Or(changed.Directory, h.Directory, DefaultDirectory); directory != h.Directory {
		h.Directory, h.Account, h.Rejected, h.Orders = directory, state.Account{Former: withoutKey(h).Former}, nil, state.Orders{}
	}
	switch {
	case changed.IsOff():
		h.Names, h.Account, h.Certificates, h.Rejected = nil, state.Account{}, nil, nil
	case len(changed.Names) > 0:
		if len(h.Names) > 0 && !slices.Equal(changed.Names, h.Names) {
			h.Orders = state.Orders{}
		}
		h = withoutBackoff(h)
		h.Names = changed.Names
		h.Rejected = slices.DeleteFunc(slices.Clone(h.Rejected), func(r state.Rejection) bool { return !slices.Contains(h.Names, r.Name) })
	}
	return h
}

// takesEffect reports whether a host's changed flags are to be applied to the record. A joining host's flags may stem from an
// old file, so they only create a record. "Off" creates none, because older binaries cannot read it.
func takesEffect(h state.HTTPS, changed Flags, joining bool) bool {
	if h.Revision == 0 {
		return !changed.IsZero() && !changed.IsOff()
	}
	return !changed.IsZero() && !joining
}
