package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// writeHTTPS writes each of the cluster's names, with the expiry of its certificate.
func writeHTTPS(b *strings.Builder, p palette, https *api.HTTPS) {
	if https == nil {
		return
	}
	b.WriteByte('\n')
	for _, n := range https.Names {
		validity := p.paint(yellow, "no certificate")
		if !n.NotAfter.IsZero() {
			validity = "certificate valid until " + n.NotAfter.UTC().Format(time.RFC3339)
		}
		fmt.Fprintf(b, "https://%s: %s\n", printable(n.Name), validity)
	}
	if file := https.File; file != nil {
		fmt.Fprintf(b, "this node serves HTTPS with %s, valid until %s\n", printable(file.Name), file.NotAfter.UTC().Format(time.RFC3339))
	}
}
