package azure

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/lsnode/lsnode/archive/store"
)

// access holds an account's blob endpoint and the credential to authenticate with.
type access struct {
	endpoint string
	account  string

	key   string                 // shared account key
	sas   string                 // a shared access signature
	token azcore.TokenCredential // Microsoft Entra ID token source

	tokenErr error // why the Microsoft Entra ID settings in the environment are unusable

	advice string // appended to the error about missing credentials
}

// Environment variables, named as in Azure's own tools.
const (
	envConnection = "AZURE_STORAGE_CONNECTION_STRING"
	envAccount    = "AZURE_STORAGE_ACCOUNT"
	envKey        = "AZURE_STORAGE_KEY"
	envSAS        = "AZURE_STORAGE_SAS_TOKEN"
)

// access reads the endpoint and credentials from the environment. It ignores a connection string, key or SAS
// token that belongs to an account other than o.Account. This lets a node archive to two accounts, with a key
// for one and Microsoft Entra ID for the other.
func (o Options) access(env func(string) string) (access, error) {
	connection := map[string]string{}
	for pair := range strings.SplitSeq(env(envConnection), ";") {
		name, value, _ := strings.Cut(pair, "=")
		connection[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	if o.Account != "" && connection["AccountName"] != o.Account && !isAccountEndpoint(connection["BlobEndpoint"], o.Account) {
		clear(connection)
	}
	a := access{account: cmp.Or(o.Account, connection["AccountName"], env(envAccount))}
	a.endpoint = cmp.Or(o.Endpoint, connection["BlobEndpoint"])
	if a.endpoint == "" {
		if a.account == "" {
			return access{}, fmt.Errorf("the storage account is missing; add account=NAME to the URL, or set %s", envAccount)
		}
		a.endpoint = cmp.Or(connection["DefaultEndpointsProtocol"],
			"https") + "://" + a.account + ".blob." + cmp.Or(connection["EndpointSuffix"], "core.windows.net")
	}
	a.key, a.sas = connection["AccountKey"], connection["SharedAccessSignature"]
	if a.key == "" && a.sas == "" && (env(envAccount) == "" || env(envAccount) == a.account) {
		a.key, a.sas = env(envKey), env(envSAS)
	}
	if a.key == "" && a.sas == "" {
		a.token, a.tokenErr = entra(env)
		a.advice = litestreamAdvice(env)
	}
	return a, nil
}

// litestreamAdvice says how to use a credential in one of Litestream's variables. It returns "" if there is none.
func litestreamAdvice(env func(string) string) string {
	switch {
	case env("LITESTREAM_AZURE_SAS_TOKEN") != "":
		return "; lsnode ignores LITESTREAM_AZURE_SAS_TOKEN, so copy it to " + envSAS
	case env("LITESTREAM_AZURE_ACCOUNT_KEY") != "":
		return "; lsnode ignores LITESTREAM_AZURE_ACCOUNT_KEY, so copy it to " + envKey
	}
	return ""
}

// isAccountEndpoint reports whether endpoint is the account's blob service URL, with the account in the
// host name (https://ACCOUNT.…) or in the path.
func isAccountEndpoint(endpoint, account string) bool {
	return strings.Contains(endpoint, "://"+account+".") ||
		strings.HasSuffix(strings.TrimSuffix(endpoint, "/"), "/"+account)
}

// client returns a client for the named container. If credentials are missing or malformed, it returns a
// client whose requests all fail with [store.ErrDenied], so that the node keeps running without its archive.
// It returns an error if a key is set without an account name.
func (a access) client(name string, o *container.ClientOptions) (*container.Client, error) {
	at := strings.TrimSuffix(a.endpoint, "/") + "/" + name
	switch {
	case a.key != "" && a.account == "":
		return nil, fmt.Errorf("the storage account for %s is missing; add account=NAME to the URL, or set %s",
			envKey, envAccount)
	case a.key != "":
		key, err := container.NewSharedKeyCredential(a.account, a.key)
		if err == nil {
			return container.NewClientWithSharedKeyCredential(at, key, o)
		}
		return deniedClient(at, o, errors.New("invalid account key; it must be in base64, as Azure displays it"))
	case a.sas != "":
		return container.NewClientWithNoCredential(at+"?"+strings.TrimPrefix(a.sas, "?"), o)
	case a.tokenErr != nil:
		return deniedClient(at, o, a.tokenErr)
	case a.token != nil:
		return container.NewClient(at, a.token, o)
	}
	return deniedClient(at, o,
		fmt.Errorf("no credentials for account %s; set %s and %s or %s, %s, "+
			"or the variables for Microsoft Entra ID (see docs/stores.md)%s",
			a.account, envAccount, envKey, envSAS, envConnection, a.advice))
}

// deniedClient returns a client that fails every request with [store.ErrDenied] without sending it.
func deniedClient(at string, o *container.ClientOptions, why error) (*container.Client, error) {
	o.PerCallPolicies = append(o.PerCallPolicies, denyPolicy{fmt.Errorf("%w: %w", store.ErrDenied, why)})
	return container.NewClientWithNoCredential(at, o)
}

type denyPolicy struct{ err error }

// Do implements [policy.Policy].
func (r denyPolicy) Do(*policy.Request) (*http.Response, error) { return nil, r.err }
