package main

import (
	"testing"

	"github.com/goreleaser/nfpm/v2"
)

func TestPrereleaseFileNamesHaveNoTilde(t *testing.T) {
	for format, want := range map[string]string{"deb": "lsnode_1.0.0.rc.1_arm64.deb", "rpm": "lsnode-1.0.0.rc.1-1.aarch64.rpm"} {
		packager, err := nfpm.Get(format)
		must(t, err)
		info := nfpm.WithDefaults(&nfpm.Info{Name: "lsnode", Version: "1.0.0-rc.1", Arch: "arm64"})
		if got := packageName(packager, info); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
