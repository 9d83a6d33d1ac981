package api

import "time"

// HTTPS describes the cluster's names, and the certificates of the responding node. It contains no key.
type HTTPS struct {
	Names     []Certificate `json:"names,omitempty"`     // one entry for each name in --https
	Directory string        `json:"directory,omitempty"` // the URL of the authority's ACME directory
	// File is the certificate of --https-cert, which this node serves instead of the cluster's. Its Name is the file's path.
	File *Certificate `json:"file,omitempty"`
	// Listen is the address on which this node serves HTTPS. It is omitted while that port is not open.
	Listen string `json:"listen,omitempty"`
}

// Certificate is the validity of a name's certificate. Both times are omitted if the name has none.
type Certificate struct {
	Name      string    `json:"name"`
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
}
