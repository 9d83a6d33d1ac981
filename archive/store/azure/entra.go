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
	// The credentials below disable instance discovery, the SDK's check that the configured login server is
	// trustworthy. That check contacts Azure's public cloud even if the login server is elsewhere.
	switch {
	case strings.EqualFold(env("AZURE_TOKEN_CREDENTIALS"), "ManagedIdentityCredential"):
		c.managed = true
		c.source, err = managedIdentity(client)
	case application && secret != "":
		c.source, err = azidentity.NewClientSecretCredential(tenant, client, secret,
			&azidentity.ClientSecretCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	case application && file != "":
		c.file = file
		c.source, err = azidentity.NewClientAssertionCredential(tenant, client, file.read,
			&azidentity.ClientAssertionCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	case env("IDENTITY_ENDPOINT") != "" && env("IDENTITY_HEADER") != "":
		c.managed = true
		c.source, err = managedIdentity(client)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("configure Microsoft Entra ID from the AZURE_* variables: %w", err)
	}
	return c, nil
}

// managedIdentity returns a credential for the host's managed identity. If the host has several identities, the
// client argument selects one by its client ID.
func managedIdentity(client string) (azcore.TokenCredential, error) {
	via := tokenTransport()
	via.Proxy = nil // Identity endpoints have local addresses, which a proxy cannot reach.
	o := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: identityOptions(via)}
	if client != "" {
		o.ID = azidentity.ClientID(client)
	}
	return azidentity.NewManagedIdentityCredential(o)
}

// identityOptions returns the SDK options for requests to a managed identity's endpoint. They leave the number of
// retries and their delays to the SDK, which retries for the 70 seconds that an update of a virtual machine's
// identity service may take.
func identityOptions(via *http.Transport) azcore.ClientOptions {
	return azcore.ClientOptions{Transport: direct{via}, Retry: policy.RetryOptions{TryTimeout: 10 * time.Second}}
}

// tokenOptions returns the SDK options for requests to the login server. They limit a request and its retries to less than a
// minute. With the SDK's defaults, the retries can take minutes.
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

// credential wraps an SDK credential and shortens its errors to one line. An error wraps [store.ErrDenied] if a
// retry cannot help.
type credential struct {
	source  azcore.TokenCredential
	file    tokenFile // path of the Kubernetes token; empty unless source is a workload identity
	managed bool      // source is a managed identity
}

// GetToken implements [azcore.TokenCredential].
func (c credential) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	// Read the Kubernetes token file first, so that a read error can be reported as ErrDenied. If the SDK hit
	// that error, it would return only the text, which cannot be classified.
	if c.file != "" {
		if _, err := c.file.read(ctx); err != nil {
			return azcore.AccessToken{}, fmt.Errorf("%w: %w", store.ErrDenied, err)
		}
	}
	token, err := c.source.GetToken(ctx, o)
	if err != nil {
		err = fmt.Errorf("request a Microsoft Entra ID token: %w", cmp.Or(context.Cause(ctx), tokenError(err, c.managed)))
	}
	return token, err
}

// tokenError shortens an error from the SDK's credentials to one line. The result wraps [store.ErrDenied] if
// a retry cannot help. The endpoint of a managed identity responds with 404 or 410 while it is being updated.
func tokenError(err error, managed bool) error {
	failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](err)
	if !ok {
		// An error other than AuthenticationFailedError means that the credential is unusable, as on an Azure
		// virtual machine without a managed identity. A retry cannot help.
		return fmt.Errorf("%w: %s", store.ErrDenied, firstLine(err.Error()))
	}
	if failed.RawResponse == nil {
		return errors.New(firstLine(err.Error()))
	}
	var response struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
		Message     string `json:"message"` // App Service sends its error text here and not in error_description
	}
	if body, err := runtime.Payload(failed.RawResponse); err == nil {
		_ = json.Unmarshal(body, &response) // if the body is not JSON, report only the status
	}
	status := failed.RawResponse.StatusCode
	err = fmt.Errorf("status %d %s: %s", status, response.Code,
		firstLine(cmp.Or(response.Description, response.Message, "the response holds no token")))
	temporary := status == http.StatusTooManyRequests || status == http.StatusRequestTimeout ||
		managed && (status == http.StatusNotFound || status == http.StatusGone)
	if status >= 400 && status < 500 && !temporary {
		return fmt.Errorf("%w: %w", store.ErrDenied, err)
	}
	return err
}

// firstLine returns the first line of an error message. Azure puts details such as trace IDs on the later
// lines.
func firstLine(message string) string {
	line, _, _ := strings.Cut(message, "\n")
	return strings.TrimSpace(line)
}
