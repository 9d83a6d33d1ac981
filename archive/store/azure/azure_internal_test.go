package azure

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

func TestSpelling(t *testing.T) {
	names := map[string]bool{}
	for key, want := range map[string]string{
		store.MetaTime: "litestream_timestamp", "a": "a", "a--b-": "a__b_", "1": "_1", "-1": "__1", "--1": "___1", "1-a": "_1_a", "-a": "__a", "-": "__",
	} {
		name := encodeMetaKey(key)
		if name != want || decodeMetaKey(name) != key || decodeMetaKey("L"+name[1:]) != decodeMetaKey("l"+name[1:]) || names[name] {
			t.Errorf("%s: %s, which is read as %s", key, name, decodeMetaKey(name))
		}
		names[name] = true
	}
}

// The managed identity token request matches the documentation. The test builds it but does not send it.
func TestRequestOfMachine(t *testing.T) {
	r, err := managedIdentityRequest(t.Context(), "one of two", "https://storage.azure.com/.default")
	if err != nil {
		t.Fatal(err)
	}
	want := "http://169.254.169.254/metadata/identity/oauth2/token?api-version=2018-02-01&client_id=one+of+two&resource=https%3A%2F%2Fstorage.azure.com"
	if got := r.Raw().URL.String(); got != want || r.Raw().Header.Get("Metadata") != "true" {
		t.Errorf("%s, %v", got, r.Raw().Header)
	}
}

// No token source is created unless the environment fully configures one.
func TestNoTokenUnasked(t *testing.T) {
	for _, env := range []map[string]string{nil, {"AZURE_CLIENT_ID": "a"}, {"AZURE_CLIENT_ID": "a", "AZURE_TENANT_ID": "t"}, {"AZURE_CLIENT_SECRET": "s"}} {
		if c := entra(func(name string) string { return env[name] }); c != nil {
			t.Errorf("%v: %v", env, c)
		}
	}
}
