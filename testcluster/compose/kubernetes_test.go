package compose

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/program"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const kubernetesExample = root + "/docs/examples/kubernetes"

// The pods of docs/kubernetes.md bootstrap a cluster and serve the application. A failing migration leaves
// the old release serving, and a rolling update migrates although it starts on a follower. A read replica leaves
// when it stops, and the site survives the loss of the primary.
func TestKubernetes(t *testing.T) {
	k := newKubelet(t)
	statefulSet, deployment := k.object("StatefulSet", "lsnode"), k.object("Deployment", "lsnode-replica")
	if budget := k.object("PodDisruptionBudget", "lsnode"); !budget.selects(statefulSet) || budget.selects(deployment) {
		t.Error("the disruption budget must cover exactly the voters")
	}
	first, broken, second := k.appImages()
	k.removeAtEnd()
	k.docker("network", "create", k.prefix+"pods")
	voters, replicas := k.pods(statefulSet), k.pods(deployment)
	all := slices.Concat(voters, replicas)
	for _, p := range all {
		k.createVolumes(p, first)
		k.start(p, first)
	}
	k.waitReady(all...)
	k.checkSite("first", all, "")

	// Kubernetes updates the voter with the highest number first, and restarts a container that exits.
	observer, last := k.prefix+voters[0].name, voters[2]
	k.wait("a switchover", func() error {
		_, err := run(k.ctx, nil, "docker", "exec", observer, "lsnode", "switchover", "--to", voters[0].name)
		return err
	})
	k.delete(last)
	k.start(last, broken)
	k.wait("the failing migration to stop its pod", func() error {
		if k.docker("inspect", "--format", "{{.RestartCount}}", k.prefix+last.name) == "0\n" {
			return errors.New("the container has not restarted")
		}
		return nil
	})
	k.checkSite("broken", slices.Concat(voters[:2], replicas), "")
	k.docker("rm", "--force", k.prefix+last.name)
	k.start(last, second)
	k.waitReady(last)
	for _, p := range slices.Backward(voters[:2]) {
		k.delete(p)
		k.start(p, second)
		k.waitReady(p)
	}
	k.checkSite("second", all, `"author": null`)

	k.delete(replicas[1])
	st := k.waitStatus(observer, "the read replica to leave", func(st api.Status) bool { return len(st.Nodes) == len(all)-1 })
	for _, n := range st.Nodes {
		if n.Address == n.Name+":7400" {
			t.Errorf("%s advertises its host name, which Docker resolves but Kubernetes does not", n.Name)
		}
	}

	killed := k.waitPrimary(observer, voters[0].name, voters[1].name, voters[2].name)
	k.docker("kill", k.prefix+killed)
	k.checkSite("killed", slices.DeleteFunc(all, func(p pod) bool { return p.name == killed || p.name == replicas[1].name }), "")
}

// newKubelet builds the example with Kustomize.
func newKubelet(t *testing.T) kubelet {
	t.Helper()
	k := kubelet{recipe: newRecipe(t), published: map[string]int{}}
	testenv.Tool(t, "/usr/bin/python3")
	k.token = k.newToken()
	kustomize, err := program.Build(k.ctx, filepath.Join(root, "tools", "kustomize"), "sigs.k8s.io/kustomize/kustomize/v5")
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := run(k.ctx, nil, kustomize, "build", kubernetesExample)
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(manifest, "\n---\n") {
		var o object
		if err := yaml.Load([]byte(document), &o); err != nil {
			t.Fatal(err)
		}
		k.objects = append(k.objects, o)
	}
	return k
}

// appImages builds three releases with the example's Dockerfile: the example itself, one with a failing second
// migration, and one that corrects it.
func (k kubelet) appImages() (first, broken, second string) {
	k.t.Helper()
	base := k.languageImage("/usr/bin/python3", "/usr/lib/python3.*", "/bin/chown", "/bin/chmod")
	flags := repeatFlag("--build-arg", "BASE="+base, "LSNODE="+k.nodeImage())
	dir := k.t.TempDir()
	build(k.t, k.ctx, kubernetesExample, nil, "cp", "-R", ".", dir)
	release := func(name, migration string) string {
		if migration != "" {
			writeFile(k.t, filepath.Join(dir, "migrations", "2.sql"), migration)
		}
		return k.buildImage(name, dir, append(flags, "--build-arg", "RELEASE="+name)...)
	}
	return release("first", ""), release("broken", "ALTER TABLE missing ADD COLUMN author TEXT"),
		release("second", "ALTER TABLE notes ADD COLUMN author TEXT")
}

// checkSite writes through each of the pods, which the Service must select. It waits until every pod returns want
// and shows that the worker has processed each write.
func (k kubelet) checkSite(note string, pods []pod, want string) {
	k.t.Helper()
	service := k.object("Service", "app")
	var sites, notes []string
	for _, p := range pods {
		if !service.selects(p.workload) {
			k.t.Fatalf("the Service does not select %s", p.name)
		}
		site, text := k.portURL(p, service.Spec.Ports[0].TargetPort), note+" through "+p.name
		k.expect("POST", site, text, `"id"`)
		sites, notes = append(sites, site), append(notes, fmt.Sprintf(`"text": %q, "length": %d`, text, len(text)))
	}
	for _, site := range sites {
		for _, text := range append(notes, want) {
			k.expect("GET", site, "", text)
		}
	}
	k.t.Logf("%s: the site works on %d pods", note, len(pods))
}
