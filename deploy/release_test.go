package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// githubStub stands in for gh and docker. It stores the release's state in files, and fails call number FAIL, either
// before or after the call takes effect.
const githubStub = `#!/bin/sh -e
echo "$*" >>calls
call=$(wc -l <calls)
[ "$FAIL" != "before $call" ]
case "$1 $2" in
"release view") [ -e draft ] || { echo "release not found" >&2; exit 1; }; cat draft ;;
"release create") echo "$*" >>created; case "$*" in *--draft*) echo true ;; *) echo false ;; esac >draft ;;
"release upload") grep -q true draft; case "$*" in *--clobber*) ;; *) [ ! -e files ] ;; esac; cp dist/build files ;;
"buildx build") cp dist/build images ;;
"release edit") echo false >draft ;;
esac
[ "$FAIL" != "after $call" ]
`

// publisher runs .ci/publish against githubStub.
type publisher struct {
	t   *testing.T
	dir string
}

func newPublisher(t *testing.T) publisher {
	testenv.Extended(t, "starts many processes")
	p := publisher{t, t.TempDir()}
	testenv.Must(t, os.Mkdir(filepath.Join(p.dir, "dist"), 0o755))
	for _, name := range []string{"gh", "docker"} {
		testenv.Must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(githubStub), 0o755))
	}
	return p
}

// publish publishes a build whose content depends on fail, as a rerun can get a newer compiler.
func (p publisher) publish(tag, fail string) error {
	testenv.Must(p.t, os.WriteFile(filepath.Join(p.dir, "dist", "build"), []byte("build "+fail), 0o644))
	script, err := filepath.Abs("../.ci/publish")
	testenv.Must(p.t, err)
	cmd := exec.CommandContext(p.t.Context(), script)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + p.dir + ":" + os.Getenv("PATH"), "FAIL=" + fail, "GITHUB_REF_NAME=" + tag,
		"GITHUB_REPOSITORY=lsnode/lsnode", "GITHUB_ACTOR=actor", "GH_TOKEN=token"}
	cmd.Stderr = p.t.Output()
	return cmd.Run()
}

func (p publisher) read(name string) string {
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	testenv.Must(p.t, err)
	return string(text)
}

func TestPublishCanBeRerunAfterAnyFailure(t *testing.T) {
	failures := []string{"before 1"} // the first call has no effect
	for call := 2; call <= 6; call++ {
		failures = append(failures, fmt.Sprint("before ", call), fmt.Sprint("after ", call))
	}
	for _, fail := range failures {
		t.Run(fail, func(t *testing.T) {
			p := newPublisher(t)
			if p.publish("v1.0.0", fail) == nil {
				t.Fatal("the script ignored the failure")
			}
			testenv.Must(t, p.publish("v1.0.0", "never"))
			if n := strings.Count(p.read("created"), "\n"); n != 1 {
				t.Errorf("created %d releases, want 1", n)
			}
			if p.read("draft") != "false\n" {
				t.Error("the release is still a draft")
			}
			if files, images := p.read("files"), p.read("images"); files != images {
				t.Errorf("the files are from %q, but the images from %q", files, images)
			}
		})
	}
}

func TestPublishKeepsPrereleaseFromLatest(t *testing.T) {
	for tag, prerelease := range map[string]bool{"v1.0.0": false, "v1.0.0-rc.1": true} {
		p := newPublisher(t)
		testenv.Must(t, p.publish(tag, "never"))
		if got := strings.Contains(p.read("created"), "--prerelease"); got != prerelease {
			t.Errorf("%s is a prerelease = %t, want %t", tag, got, prerelease)
		}
		if got := strings.Contains(p.read("calls"), ":latest"); got == prerelease {
			t.Errorf("%s is the latest image = %t, want %t", tag, got, !prerelease)
		}
	}
}

func TestLicensesCoverAllLinkedCode(t *testing.T) {
	testenv.Extended(t, "lists all dependencies, and needs Debian's license files")
	cmd := exec.CommandContext(t.Context(), "deploy/licenses.sh")
	cmd.Dir = ".."
	cmd.Stderr = t.Output()
	text, err := cmd.Output()
	testenv.Must(t, err)
	for _, want := range []string{
		"==== Go: LICENSE", "==== github.com/hashicorp/raft v", ": NOTICE", "==== github.com/aws/smithy-go/internal/sync/singleflight v",
		"==== glibc: copyright", "GNU LESSER GENERAL PUBLIC LICENSE", "==== root certificates",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the licenses lack %q", want)
		}
	}
}
