package azure_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure"
	"github.com/lsnode/lsnode/archive/store/azure/azuretest"
)

// login is a fake token endpoint that accepts the client secret or the Kubernetes token.
func login(w http.ResponseWriter, r *http.Request) {
	form := func(name, want string) bool { return r.PostFormValue(name) == want }
	if !form("grant_type", "client_credentials") || !strings.Contains(r.PostFormValue("scope"), "https://storage.azure.com/.default") || !form("client_id", "app") ||
		!form("client_secret", "SESAME") && !(form("client_assertion", "SESAME") && form("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")) {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error": "invalid_client", "error_description": "AADSTS7000215: Invalid client secret provided.\r\nTrace ID: 1"}`)
		return
	}
	fmt.Fprintf(w, `{"token_type": "Bearer", "expires_in": 3599, "access_token": %q}`, azuretest.Token)
}

// discovery is a fake OpenID configuration endpoint. It directs the client to the fake token endpoint on the
// same server.
func discovery(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, `{"issuer": "%[1]s/v2.0", "authorization_endpoint": "%[1]s/oauth2/v2.0/authorize", "token_endpoint": "%[1]s/oauth2/v2.0/token"}`,
		"https://"+r.Host+"/tenant")
}

// appService is a fake of the identity endpoint of App Service and Container Apps.
func appService(w http.ResponseWriter, r *http.Request) {
	if q := r.URL.Query(); r.Header.Get("X-Identity-Header") != "SESAME" || q.Get("resource") != "https://storage.azure.com" || q.Get("client_id") == "unknown" {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"statusCode": 400, "message": "No such identity."}`)
		return
	}
	fmt.Fprintf(w, `{"token_type": "Bearer", "expires_on": "%d", "access_token": %q}`, time.Now().Add(time.Hour).Unix(), azuretest.Token)
}

// Each kind of credential works: account key, SAS token, connection string, client secret, workload identity
// and managed identity. Wrong or missing credentials yield an error that contains no secret.
func TestCredentials(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/"+azuretest.Account+"/", azuretest.New())
	mux.HandleFunc("POST /tenant/oauth2/v2.0/token", login)
	mux.HandleFunc("GET /tenant/v2.0/.well-known/openid-configuration", discovery)
	identity := httptest.NewServer(http.HandlerFunc(appService))
	defer identity.Close()
	managed := []string{"IDENTITY_ENDPOINT=" + identity.URL, "IDENTITY_HEADER=SESAME"}
	server := httptest.NewTLSServer(mux)
	defer server.Close()
	endpoint := server.URL + "/" + azuretest.Account
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("SESAME\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	app := []string{"AZURE_TENANT_ID=tenant", "AZURE_CLIENT_ID=app", "AZURE_AUTHORITY_HOST=" + server.URL + "/"}
	for _, tt := range []struct {
		name    string
		account string // account named in the URL
		env     []string
		says    string // expected substring of the error; "" means success
	}{
		{"Key", azuretest.Account, []string{"AZURE_STORAGE_KEY=" + azuretest.Key}, ""},
		{"KeyAndAccount", "", []string{"AZURE_STORAGE_ACCOUNT=" + azuretest.Account, "AZURE_STORAGE_KEY=" + azuretest.Key}, ""},
		{"KeyAlone", "", []string{"AZURE_STORAGE_KEY=" + azuretest.Key}, "add account=NAME"},
		{"KeyOfAnother", azuretest.Account, []string{"AZURE_STORAGE_ACCOUNT=other", "AZURE_STORAGE_KEY=" + azuretest.Key}, "no credentials for account lsnode"},
		{"WrongKey", azuretest.Account, []string{"AZURE_STORAGE_KEY=U0VTQU1F"}, "the key or the SAS token is wrong"},
		{"NoKey", azuretest.Account, []string{"AZURE_STORAGE_KEY=SESAME!"}, "base64"},
		{"Signature", "", []string{"AZURE_STORAGE_SAS_TOKEN=?" + azuretest.SAS}, ""},
		{"WrongSignature", "", []string{"AZURE_STORAGE_SAS_TOKEN=sv=2026-06-06&sig=SESAME"}, "the key or the SAS token is wrong"},
		{"Connection", "", []string{"AZURE_STORAGE_CONNECTION_STRING=DefaultEndpointsProtocol=https;AccountName=" + azuretest.Account + ";AccountKey=" + azuretest.Key + ";EndpointSuffix=core.windows.net"}, ""},
		{"ConnectionWithSignature", "", []string{"AZURE_STORAGE_CONNECTION_STRING=BlobEndpoint=" + endpoint + "/;SharedAccessSignature=" + azuretest.SAS}, ""},
		{"ConnectionOfAnother", azuretest.Account, []string{"AZURE_STORAGE_CONNECTION_STRING=AccountName=other;AccountKey=" + azuretest.Key}, "no credentials"},
		{"ConnectionToAnother", "other", []string{"AZURE_STORAGE_CONNECTION_STRING=BlobEndpoint=" + endpoint + "/;SharedAccessSignature=" + azuretest.SAS}, "no credentials"},
		{"Secret", azuretest.Account, append(app, "AZURE_CLIENT_SECRET=SESAME"), ""},
		{"WrongSecret", azuretest.Account, append(app, "AZURE_CLIENT_SECRET=SESAME2"), "Invalid client secret provided."},
		{"Workload", azuretest.Account, append(app, "AZURE_FEDERATED_TOKEN_FILE="+file), ""},
		{"WorkloadWithoutFile", azuretest.Account, append(app, "AZURE_FEDERATED_TOKEN_FILE="+file+"x"), "AZURE_FEDERATED_TOKEN_FILE"},
		{"InvalidTenant", azuretest.Account, append(app, "AZURE_CLIENT_SECRET=SESAME", "AZURE_TENANT_ID=a b"), "tenantID"},
		{"AppService", azuretest.Account, managed, ""},
		{"AppServiceSelected", azuretest.Account, append(managed, "AZURE_TOKEN_CREDENTIALS=ManagedIdentityCredential", "AZURE_CLIENT_ID=second"), ""},
		{"AppServiceUnknownIdentity", azuretest.Account, append(managed, "AZURE_CLIENT_ID=unknown"), "No such identity."},
		{"LitestreamKey", azuretest.Account, []string{"LITESTREAM_AZURE_ACCOUNT_KEY=SESAME"}, "LITESTREAM_AZURE_ACCOUNT_KEY, so copy it to AZURE_STORAGE_KEY"},
		{"LitestreamSignature", azuretest.Account, []string{"LITESTREAM_AZURE_SAS_TOKEN=SESAME"}, "LITESTREAM_AZURE_SAS_TOKEN, so copy it to AZURE_STORAGE_SAS_TOKEN"},
		{"None", azuretest.Account, nil, "AZURE_STORAGE_KEY"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("AZURE_STORAGE_ACCOUNT", "")
			t.Setenv("AZURE_STORAGE_KEY", "")
			for _, pair := range tt.env {
				name, value, _ := strings.Cut(pair, "=")
				t.Setenv(name, value)
			}
			o := options(endpoint)
			o.Account = tt.account
			s, err := azure.New(o)
			if err == nil {
				err = store.Check(t.Context(), s)
			}
			if (err == nil) != (tt.says == "") || err != nil && (!strings.Contains(err.Error(), tt.says) || strings.Contains(err.Error(), "SESAME") || strings.Contains(err.Error(), "U0VTQU1F")) {
				t.Errorf("%v; want it to say %q", err, tt.says)
			}
			if s != nil && err != nil && !errors.Is(err, store.ErrDenied) {
				t.Errorf("%v, want %v", err, store.ErrDenied)
			}
		})
	}
}

// A connection error does not reveal the SAS signature, although it is in every request's URL.
func TestSignatureStaysSecret(t *testing.T) {
	server := httptest.NewServer(nil)
	server.Close()
	t.Setenv("AZURE_STORAGE_KEY", "")
	t.Setenv("AZURE_STORAGE_SAS_TOKEN", "sv=2026-06-06&sig=SESAME")
	o := options(server.URL + "/" + azuretest.Account)
	o.Attempts = 2
	if _, err := open(t, o).Stat(t.Context(), "a"); err == nil || strings.Contains(err.Error(), "SESAME") || !strings.Contains(err.Error(), "refused") {
		t.Errorf("%v", err)
	}
}

// An identity endpoint that responds with 404 or 410 is being updated, so the error must not count as a denial.
func TestIdentityEndpointUpdating(t *testing.T) {
	for status, denied := range map[int]bool{http.StatusNotFound: false, http.StatusGone: false, http.StatusBadRequest: true} {
		identity := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer identity.Close()
		server := httptest.NewTLSServer(azuretest.New())
		defer server.Close()
		t.Setenv("AZURE_STORAGE_KEY", "")
		t.Setenv("AZURE_CLIENT_ID", fmt.Sprint("uncached-", status))
		t.Setenv("IDENTITY_ENDPOINT", identity.URL)
		t.Setenv("IDENTITY_HEADER", "SESAME")
		_, err := open(t, options(server.URL+"/"+azuretest.Account)).Stat(t.Context(), "a")
		if err == nil || !strings.Contains(err.Error(), fmt.Sprint("status ", status)) || errors.Is(err, store.ErrDenied) != denied {
			t.Errorf("status %d: %v", status, err)
		}
	}
}
