package storeurl

import (
	"net/url"
	"strings"
)

const azureCredentialsHint = "set AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, " +
	"set AZURE_STORAGE_CONNECTION_STRING, or use a Microsoft Entra ID identity"

func parseAzure(u *url.URL) (Location, error) {
	l, err := parseBucket(u, "container", azureCredentialsHint)
	if err != nil {
		return Location{}, err
	}
	// Reject the query parameters of a shared access signature (SAS), because it is a secret and URLs are
	// logged.
	for _, name := range []string{"sig", "sv", "se", "sp"} {
		if u.Query().Has(name) {
			return Location{}, urlError("parameter %s would expose credentials in the URL; %s", name,
				azureCredentialsHint)
		}
	}
	if err := parseQuery(u, azureCredentialsHint, parameter{"account", &l.Account},
		parameter{"endpoint", &l.Endpoint}); err != nil {
		return Location{}, err
	}
	invalidChar := func(r rune) bool { return (r < '0' || r > '9') && (r < 'a' || r > 'z') }
	if strings.IndexFunc(l.Account, invalidChar) >= 0 {
		return Location{}, urlError("account must contain only lower-case letters and digits")
	}
	return l, checkEndpoint(l.Endpoint, u.Scheme, azureCredentialsHint)
}

// parseLitestreamAzure parses Litestream's URL for Azure, abs://ACCOUNT@CONTAINER/PATH, and returns the
// equivalent az:// location.
func parseLitestreamAzure(u *url.URL) (Location, error) {
	if _, has := u.User.Password(); has {
		return Location{}, urlError("credentials in the URL would be exposed; %s", azureCredentialsHint)
	}
	az := *u
	az.Scheme, az.User = "az", nil
	if account := u.User.Username(); account != "" {
		az.RawQuery += "&account=" + url.QueryEscape(account)
	}
	return parseAzure(&az)
}
