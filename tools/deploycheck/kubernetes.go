package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// kinds maps each supported API version and kind to a constructor for its Go type.
var kinds = map[string]func() any{
	"v1 Service":                    func() any { return new(core.Service) },
	"v1 Secret":                     func() any { return new(core.Secret) },
	"v1 ConfigMap":                  func() any { return new(core.ConfigMap) },
	"apps/v1 Deployment":            func() any { return new(apps.Deployment) },
	"apps/v1 StatefulSet":           func() any { return new(apps.StatefulSet) },
	"policy/v1 PodDisruptionBudget": func() any { return new(policy.PodDisruptionBudget) },
}

func checkManifest(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var errs []error
	for i, doc := range bytes.Split(text, []byte("\n---\n")) {
		var head struct{ APIVersion, Kind string }
		if err := yaml.Unmarshal(doc, &head); err != nil {
			errs = append(errs, fmt.Errorf("document %d: %w", i+1, err))
			continue
		}
		kind := head.APIVersion + " " + head.Kind
		make, ok := kinds[kind]
		if !ok {
			errs = append(errs, fmt.Errorf("document %d: no type is known for %q", i+1, kind))
			continue
		}
		if err := yaml.UnmarshalStrict(doc, make()); err != nil {
			errs = append(errs, fmt.Errorf("document %d, %s: %w", i+1, kind, err))
			continue
		}
		fmt.Println(kind)
	}
	return errors.Join(errs...)
}
