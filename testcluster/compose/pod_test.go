package compose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/testcluster/ports"
)

// object holds the fields of Kubernetes objects that the test reads. deploy's TestKustomization validates the
// objects against the API's own types.
type object struct {
	Kind     string
	Metadata metadata
	Data     map[string]string // of a ConfigMap
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		ClusterIP   string `yaml:"clusterIP"`
		Selector    map[string]any
		Ports       []struct {
			TargetPort string `yaml:"targetPort"`
		}
		Template struct {
			Metadata metadata
			Spec     podSpec
		}
	}
}

type metadata struct {
	Name   string
	Labels map[string]string
}

type podSpec struct {
	GraceSeconds    int `yaml:"terminationGracePeriodSeconds"`
	SecurityContext struct {
		User    int `yaml:"runAsUser"`
		Group   int `yaml:"runAsGroup"`
		FSGroup int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []container
	Volumes    []struct {
		Name   string
		Secret *struct {
			Mode int `yaml:"defaultMode"`
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	EnvFrom []struct {
		ConfigMap metadata `yaml:"configMapRef"`
	} `yaml:"envFrom"`
	Ports []struct {
		Name string
		Port int `yaml:"containerPort"`
	}
	Mounts []struct {
		Name     string
		Path     string `yaml:"mountPath"`
		ReadOnly bool   `yaml:"readOnly"`
	} `yaml:"volumeMounts"`
	SecurityContext struct {
		Escalation   bool `yaml:"allowPrivilegeEscalation"`
		ReadOnlyRoot bool `yaml:"readOnlyRootFilesystem"`
		Capabilities struct{ Drop []string }
	} `yaml:"securityContext"`
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	Get struct{ Path, Port string } `yaml:"httpGet"`
}

// selects reports whether the selector of a Service or a disruption budget matches a workload's pods.
func (o object) selects(workload object) bool {
	selector := o.Spec.Selector
	if labels, ok := selector["matchLabels"].(map[string]any); ok {
		selector = labels
	}
	for key, value := range selector {
		if workload.Spec.Template.Metadata.Labels[key] != value {
			return false
		}
	}
	return len(selector) > 0
}

// kubelet runs the single-container pods of a manifest as Docker containers on one network.
type kubelet struct {
	recipe
	objects   []object
	token     string
	published map[string]int // see hostPort
}

// pod is one replica of a StatefulSet or Deployment.
type pod struct {
	name     string
	workload object
}

func (p pod) spec() podSpec { return p.workload.Spec.Template.Spec }

// object returns the manifest's object of that kind and name.
func (k kubelet) object(kind, name string) object {
	k.t.Helper()
	i := slices.IndexFunc(k.objects, func(o object) bool { return o.Kind == kind && o.Metadata.Name == name })
	if i < 0 {
		k.t.Fatalf("the manifest has no %s %s", kind, name)
	}
	return k.objects[i]
}

// pods returns the pods of a workload.
func (k kubelet) pods(workload object) (all []pod) {
	k.t.Helper()
	if n := len(workload.Spec.Template.Spec.Containers); n != 1 {
		k.t.Fatalf("%s has %d containers, but the test supports only one", workload.Metadata.Name, n)
	}
	for i := range workload.Spec.Replicas {
		all = append(all, pod{fmt.Sprintf("%s-%d", workload.Metadata.Name, i), workload})
	}
	return all
}

// volumeFlags returns the flags that mount a pod's volumes.
func (k kubelet) volumeFlags(p pod, allowReadOnly bool) (flags []string) {
	for _, m := range p.spec().Containers[0].Mounts {
		options := "nocopy"
		if m.ReadOnly && allowReadOnly {
			options += ",ro"
		}
		flags = append(flags, "--volume", fmt.Sprintf("%s%s-%s:%s:%s", k.prefix, p.name, m.Name, m.Path, options))
	}
	return flags
}

// createVolumes creates a pod's volumes as fsGroup leaves them: root owns them, and the group may write. A secret
// contains the cluster token.
func (k kubelet) createVolumes(p pod, image string) {
	k.t.Helper()
	script := "set -e"
	for _, m := range p.spec().Containers[0].Mounts {
		script += fmt.Sprintf("; chown 0:%d %s; chmod 2775 %[2]s", p.spec().SecurityContext.FSGroup, m.Path)
		for _, v := range p.spec().Volumes {
			if v.Name == m.Name && v.Secret != nil {
				script += fmt.Sprintf("; echo %s >%s/cluster.token; chmod %o %[2]s/cluster.token", k.token, m.Path, v.Secret.Mode)
			}
		}
	}
	k.docker(slices.Concat([]string{"run", "--rm", "--network", "none", "--user", "0", "--entrypoint", "/bin/sh"},
		k.volumeFlags(p, false), []string{image, "-c", script})...)
}

// environment returns the variables of a pod's container.
func (k kubelet) environment(p pod) map[string]string {
	k.t.Helper()
	c, env := p.spec().Containers[0], map[string]string{}
	for _, from := range c.EnvFrom {
		maps.Copy(env, k.object("ConfigMap", from.ConfigMap.Name).Data)
	}
	for _, v := range c.Env {
		// The container's name stands in for the pod's address, which Docker assigns only at the start.
		env[v.Name] = map[string]string{"": v.Value, "metadata.name": p.name, "status.podIP": k.prefix + p.name}[v.From.Field.Path]
	}
	return env
}

// start starts a pod with the given image in place of the manifest's.
func (k kubelet) start(p pod, image string) {
	k.t.Helper()
	c, user := p.spec().Containers[0], p.spec().SecurityContext
	flags := []string{"run", "--detach", "--name", k.prefix + p.name, "--hostname", p.name, "--network", k.prefix + "pods",
		"--restart", "on-failure",
		"--user", fmt.Sprintf("%d:%d", user.User, user.Group), "--group-add", strconv.Itoa(user.FSGroup),
		"--stop-timeout", strconv.Itoa(p.spec().GraceSeconds), fmt.Sprintf("--read-only=%t", c.SecurityContext.ReadOnlyRoot),
		fmt.Sprintf("--security-opt=no-new-privileges:%t", !c.SecurityContext.Escalation)}
	flags = slices.Concat(flags, repeatFlag("--cap-drop", c.SecurityContext.Capabilities.Drop...), k.volumeFlags(p, true))
	for _, o := range k.objects {
		if o.Kind == "Service" && o.Spec.ClusterIP == "None" && o.selects(p.workload) {
			flags = append(flags, "--network-alias", o.Metadata.Name)
			if p.workload.Spec.ServiceName == o.Metadata.Name {
				flags = append(flags, "--network-alias", p.name+"."+o.Metadata.Name)
			}
		}
	}
	for _, port := range c.Ports {
		if port.Name == "http" || port.Name == "web" {
			flags = append(flags, "--publish", fmt.Sprintf("127.0.0.1:%d:%d", k.hostPort(p, port.Name), port.Port))
		}
	}
	args := slices.Clone(c.Args)
	for name, value := range k.environment(p) {
		flags = append(flags, "--env", name+"="+value)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "$("+name+")", value)
		}
	}
	k.docker(slices.Concat(flags, []string{image}, args)...)
}

// hostPort returns the loopback port on which a pod's named port is published. It survives restarts.
func (k kubelet) hostPort(p pod, name string) int {
	k.t.Helper()
	key := p.name + "/" + name
	if k.published[key] == 0 {
		free, err := ports.Free(1)
		if err != nil {
			k.t.Fatal(err)
		}
		k.published[key] = free[0]
	}
	return k.published[key]
}

// portURL returns the URL of a pod's named port.
func (k kubelet) portURL(p pod, name string) string {
	return fmt.Sprintf("http://127.0.0.1:%d", k.hostPort(p, name))
}

// waitReady waits until all probes of the pods succeed.
func (k kubelet) waitReady(pods ...pod) {
	k.t.Helper()
	for _, p := range pods {
		c := p.spec().Containers[0]
		for _, probe := range []probe{c.Startup, c.Liveness, c.Readiness} {
			k.expect("GET", k.portURL(p, probe.Get.Port)+probe.Get.Path, "", "")
		}
	}
}

// delete terminates a pod gracefully and keeps its volumes.
func (k kubelet) delete(p pod) {
	k.t.Helper()
	k.docker("stop", k.prefix+p.name)
	if status := strings.TrimSpace(k.docker("inspect", "--format", "{{.State.ExitCode}}", k.prefix+p.name)); status != "0" {
		k.t.Fatalf("%s exited with status %s", p.name, status)
	}
	k.docker("rm", k.prefix+p.name)
}
