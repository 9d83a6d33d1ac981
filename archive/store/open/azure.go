package open

import (
	"net/url"
	"strings"
)

const insteadOnAzure = "set AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, AZURE_STORAGE_CONNECTION_STRING, or use an identity of Microsoft Entra ID"

func parseAzure(u *url.URL) (Location, error) {
	l, err := parseBucket(u, "container")
	if err != nil {
		return Location{}, err
	}
	// Reject the parameters of a shared access signature.
	for _, name := range []string{"sig", "sv", "se", "sp"} {
		if u.Query().Has(name) {
			return Location{}, wrong("parameter %s: credentials do not belong in it, where everybody sees them: %s", name,
				insteadOnAzure)
		}
	}
	if err := parameters(u, insteadOnAzure, parameter{"account", &l.Account},
		parameter{"endpoint", &l.Endpoint}); err != nil {
		return Location{}, err
	}
	strange := func(r rune) bool { return (r < '0' || r > '9') && (r < 'a' || r > 'z') }
	if strings.IndexFunc(l.Account, strange) >= 0 {
		return Location{}, wrong("account: lower-case letters and digits are possible")
	}
	return l, checkEndpoint(l.Endpoint, u.Scheme, insteadOnAzure)
}
