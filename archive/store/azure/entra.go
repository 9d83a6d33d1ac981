package azure

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"

	"github.com/lsnode/lsnode/archive/store"
)

// tokenSource fetches Microsoft Entra ID tokens, with one request per token. The SDK caches and refreshes
// them. Azure's identity package is not used because it adds six modules and half a megabyte, mostly for
// interactive logins.
type tokenSource struct {
	pipeline runtime.Pipeline
	request  func(ctx context.Context, scope string) (*policy.Request, error)
}

// entra returns a token source for the method that the environment configures, or nil if it configures
// none:
//
//	AZURE_TOKEN_CREDENTIALS=ManagedIdentityCredential             managed identity of the VM, no secret
//	AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_CLIENT_SECRET         application secret
//	AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_FEDERATED_TOKEN_FILE  Kubernetes workload identity
func entra(env func(string) string) azcore.TokenCredential {
	client, tenant := env("AZURE_CLIENT_ID"), env("AZURE_TENANT_ID")
	secret, file := env("AZURE_CLIENT_SECRET"), env("AZURE_FEDERATED_TOKEN_FILE")
	if strings.EqualFold(env("AZURE_TOKEN_CREDENTIALS"), "ManagedIdentityCredential") {
		own := transport()
		own.Proxy = nil // The VM's metadata service has a link-local address, which a proxy cannot reach.
		return newTokenSource(own, func(ctx context.Context, scope string) (*policy.Request, error) {
			return managedIdentityRequest(ctx, client, scope)
		})
	}
	if client == "" || tenant == "" || secret == "" && file == "" {
		return nil
	}
	at := strings.TrimSuffix(cmp.Or(env("AZURE_AUTHORITY_HOST"), "https://login.microsoftonline.com"),
		"/") + "/" + url.PathEscape(tenant) + "/oauth2/v2.0/token"
	return newTokenSource(transport(), func(ctx context.Context, scope string) (*policy.Request, error) {
		form := url.Values{"grant_type": {"client_credentials"}, "client_id": {client}, "scope": {scope}}
		if secret != "" {
			form.Set("client_secret", secret)
		} else {
			text, err := os.ReadFile(file) // read every time: the file is rotated within an hour
			if err != nil {
				return nil, fmt.Errorf("read the token that AZURE_FEDERATED_TOKEN_FILE names: %w", err)
			}
			form.Set("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
			form.Set("client_assertion", strings.TrimSpace(string(text)))
		}
		r, err := runtime.NewRequest(ctx, http.MethodPost, at)
		if err != nil {
			return nil, err
		}
		return r, r.SetBody(streaming.NopCloser(strings.NewReader(form.Encode())), "application/x-www-form-urlencoded")
	})
}

func newTokenSource(via *http.Transport, request func(context.Context, string) (*policy.Request, error)) *tokenSource {
	return &tokenSource{request: request, pipeline: runtime.NewPipeline("lsnode", "", runtime.PipelineOptions{},
		&policy.ClientOptions{
			Transport: direct{via},
			Retry: policy.RetryOptions{
				TryTimeout: 10 * time.Second, MaxRetryDelay: 5 * time.Second,
				// The metadata service returns 404 and 410 while it is being updated.
				StatusCodes: []int{http.StatusNotFound, http.StatusGone, http.StatusTooManyRequests, http.StatusInternalServerError,
					http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout},
			},
		})}
}

// managedIdentityRequest builds a token request for the virtual machine's managed identity. If the machine
// has several, client selects one by its ID.
func managedIdentityRequest(ctx context.Context, client, scope string) (*policy.Request, error) {
	q := url.Values{"api-version": {"2018-02-01"}, "resource": {strings.TrimSuffix(scope, "/.default")}}
	if client != "" {
		q.Set("client_id", client)
	}
	r, err := runtime.NewRequest(ctx, http.MethodGet, "http://169.254.169.254/metadata/identity/oauth2/token?"+q.Encode())
	if err != nil {
		return nil, err
	}
	r.Raw().Header.Set("Metadata", "true")
	return r, nil
}

// GetToken implements [azcore.TokenCredential].
func (t *tokenSource) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	began := time.Now()
	r, err := t.request(ctx, strings.Join(o.Scopes, " "))
	if err != nil {
		return azcore.AccessToken{}, fmt.Errorf("%w: %w", store.ErrDenied, err)
	}
	resp, err := t.pipeline.Do(r)
	if err != nil {
		return azcore.AccessToken{}, fmt.Errorf("ask %s for a token: %w", r.Raw().URL.Host, err)
	}
	defer resp.Body.Close()
	var response struct {
		Token string `json:"access_token"`
		// Token lifetime. It is a json.Number because the VM's metadata service sends it as a string.
		Seconds json.Number `json:"expires_in"`
		Code    string      `json:"error"`
		Message string      `json:"error_description"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&response)
	if resp.StatusCode >= 400 {
		message, _, _ := strings.Cut(response.Message, "\r\n") // Keep only the first line; the rest holds trace IDs.
		err = fmt.Errorf("%s gives no token: status %d %s: %s", r.Raw().URL.Host, resp.StatusCode, response.Code, message)
		if resp.StatusCode < 500 && resp.StatusCode != http.StatusTooManyRequests {
			err = fmt.Errorf("%w: %w", store.ErrDenied, err)
		}
		return azcore.AccessToken{}, err
	}
	seconds, numberErr := response.Seconds.Int64()
	if err != nil || numberErr != nil || response.Token == "" {
		return azcore.AccessToken{}, fmt.Errorf("%s answers with something else than a token", r.Raw().URL.Host)
	}
	return azcore.AccessToken{Token: response.Token, ExpiresOn: began.Add(time.Duration(seconds) * time.Second)}, nil
}
