package azure

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/lsnode/lsnode/archive/store"
)

// tokenTransport returns the transport for token requests. Tests replace it with one that can reach only
// loopback addresses.
var tokenTransport = transport

// entra returns the Microsoft Entra ID credential that the environment configures, or nil if it configures
// none. It sends no request. The first match applies:
//
//	AZURE_TOKEN_CREDENTIALS=ManagedIdentityCredential             managed identity
//	AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_CLIENT_SECRET         application secret
//	AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_FEDERATED_TOKEN_FILE  Kubernetes workload identity
//	IDENTITY_ENDPOINT, IDENTITY_HEADER                            managed identity of App Service or Container Apps
//
// It avoids the SDK's default credential chain, which probes the virtual machine's metadata address and
// runs developer tools even if nothing is configured.
func entra(env func(string) string) (azcore.TokenCredential, error) {
	client, tenant := env("AZURE_CLIENT_ID"), env("AZURE_TENANT_ID")
	secret, file := env("AZURE_CLIENT_SECRET"), tokenFile(env("AZURE_FEDERATED_TOKEN_FILE"))
	application, options := client != "" && tenant != "", tokenOptions(tokenTransport())
	var c credential
	var err error
	// Instance discovery is disabled because it contacts Azure's public cloud, whichever authority is configured.
	switch {
	case strings.EqualFold(env("AZURE_TOKEN_CREDENTIALS"), "ManagedIdentityCredential"):
		c.source, err = managedIdentity(client)
	case application && secret != "":
		c.source, err = azidentity.NewClientSecretCredential(tenant, client, secret,
			&azidentity.ClientSecretCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	case application && file != "":
		c.file = file
		c.source, err = azidentity.NewClientAssertionCredential(tenant, client, file.read,
			&azidentity.ClientAssertionCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	case env("IDENTITY_ENDPOINT") != "" && env("IDENTITY_HEADER") != "":
		c.source, err = managedIdentity(client)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("configure Microsoft Entra ID from the AZURE_* variables: %w", err)
	}
	return c, nil
}

// managedIdentity returns a credential for the host's managed identity. If the host has several, client
// selects one by its ID.
func managedIdentity(client string) (azcore.TokenCredential, error) {
	via := tokenTransport()
	via.Proxy = nil // Identity endpoints have local addresses, which a proxy cannot reach.
	o := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: tokenOptions(via)}
	if client != "" {
		o.ID = azidentity.ClientID(client)
	}
	return azidentity.NewManagedIdentityCredential(o)
}

// tokenOptions limits the retries of a token request to less than a minute; the SDK's defaults take several.
func tokenOptions(via *http.Transport) azcore.ClientOptions {
	return azcore.ClientOptions{Transport: direct{via}, Retry: policy.RetryOptions{
		MaxRetries: 3, TryTimeout: 10 * time.Second, RetryDelay: 800 * time.Millisecond, MaxRetryDelay: 5 * time.Second,
	}}
}

// tokenFile is the path of a Kubernetes service account token.
type tokenFile string

// read returns the token. It reads the file every time, because Kubernetes rotates the token.
func (f tokenFile) read(context.Context) (string, error) {
	text, err := os.ReadFile(string(f))
	if err != nil {
		return "", fmt.Errorf("read AZURE_FEDERATED_TOKEN_FILE: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// credential wraps an SDK credential. It shortens the errors to one line, and wraps [store.ErrDenied] if a
// retry cannot help.
type credential struct {
	source azcore.TokenCredential
	file   tokenFile // path of the Kubernetes token; empty unless source is a workload identity
}

// GetToken implements [azcore.TokenCredential].
func (c credential) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	if c.file != "" { // Check the file here, because the SDK reports a read error only as text.
		if _, err := c.file.read(ctx); err != nil {
			return azcore.AccessToken{}, fmt.Errorf("%w: %w", store.ErrDenied, err)
		}
	}
	token, err := c.source.GetToken(ctx, o)
	if err != nil {
		err = fmt.Errorf("request a Microsoft Entra ID token: %w", cmp.Or(context.Cause(ctx), tokenError(err)))
	}
	return token, err
}

// tokenError shortens an error from the SDK's credentials to one line. The result wraps [store.ErrDenied] if
// a retry cannot help.
func tokenError(err error) error {
	failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](err)
	if !ok {
		// The error has another type if the credential is unavailable, as on a host without a managed identity.
		return fmt.Errorf("%w: %s", store.ErrDenied, firstLine(err.Error()))
	}
	if failed.RawResponse == nil {
		return errors.New(firstLine(err.Error()))
	}
	var response struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
		Message     string `json:"message"` // App Service uses this field instead
	}
	if body, err := runtime.Payload(failed.RawResponse); err == nil {
		_ = json.Unmarshal(body, &response) // if the body is not JSON, report only the status
	}
	status := failed.RawResponse.StatusCode
	err = fmt.Errorf("status %d %s: %s", status, response.Code,
		firstLine(cmp.Or(response.Description, response.Message, "the response holds no token")))
	if status >= 400 && status < 500 && status != http.StatusTooManyRequests {
		return fmt.Errorf("%w: %w", store.ErrDenied, err)
	}
	return err
}

// firstLine drops the later lines of a message, which hold trace IDs.
func firstLine(message string) string {
	line, _, _ := strings.Cut(message, "\n")
	return strings.TrimSpace(line)
}
