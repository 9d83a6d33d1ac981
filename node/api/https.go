package api

import "time"

// HTTPS describes the cluster's names and their certificates. It contains no key.
type HTTPS struct {
	Directory string      `json:"directory"` // the URL of the authority's ACME directory
	Names     []HTTPSName `json:"names"`
}

// HTTPSName is one of the cluster's names, with the validity of its certificate. Both times are omitted if it has none.
type HTTPSName struct {
	Name      string    `json:"name"`
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
}
