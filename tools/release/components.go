package main

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
)

// components writes a CycloneDX software bill of materials for a binary. The bill lists the Go modules in the
// binary's build information and the linked C libraries.
func (r *release) components(t target, program, name string) (err error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return fmt.Errorf("list components: %w", err)
	}
	bom := cyclonedx.NewBOM()
	self := component(info.Main.Path, r.version)
	self.Type = cyclonedx.ComponentTypeApplication
	properties := []cyclonedx.Property{{Name: "lsnode:target", Value: "linux/" + t.arch}}
	if r.commit != "" {
		properties = append(properties, cyclonedx.Property{Name: "lsnode:commit", Value: r.commit})
	}
	self.Properties = &properties
	bom.Metadata = &cyclonedx.Metadata{Timestamp: r.time.Format(time.RFC3339), Component: &self}
	all := []cyclonedx.Component{component("std", strings.TrimPrefix(info.GoVersion, "go"))}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		all = append(all, component(m.Path, m.Version))
	}
	sqlite, err := sqliteVersion(filepath.Join(r.dir, "image", runtime.GOARCH, "lsnode"))
	if err != nil {
		return err
	}
	libc, err := libcVersion(t)
	if err != nil {
		return err
	}
	all = append(all, linked("sqlite", sqlite), linked("glibc", libc))
	bom.Components = &all
	out, err := os.Create(filepath.Join(r.dir, name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	return cyclonedx.NewBOMEncoder(out, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom)
}

func component(path, version string) cyclonedx.Component {
	url := fmt.Sprintf("pkg:golang/%s@%s", path, version)
	return cyclonedx.Component{Type: cyclonedx.ComponentTypeLibrary, BOMRef: url, Name: path, Version: version,
		PackageURL: url}
}

// linked returns the bill-of-materials entry for a C library that is linked into the binary.
func linked(name, version string) cyclonedx.Component {
	url := fmt.Sprintf("pkg:generic/%s@%s", name, version)
	return cyclonedx.Component{Type: cyclonedx.ComponentTypeLibrary, BOMRef: url, Name: name, Version: version,
		PackageURL: url}
}

func sqliteVersion(program string) (string, error) {
	out, err := exec.Command(program, "version", "--json").Output()
	if err != nil {
		return "", fmt.Errorf("query the SQLite version: %w", err)
	}
	var said struct {
		SQLite string `json:"sqlite"`
	}
	err = json.Unmarshal(out, &said)
	return said.SQLite, err
}

var libcMacro = regexp.MustCompile(`(?m)^#define __GLIBC(_MINOR)?__ (\d+)$`)

// libcVersion returns the version of glibc that the target's compiler uses.
func libcVersion(t target) (string, error) {
	cmd := exec.Command(t.compiler, "-E", "-dM", "-include", "features.h", "-xc", "-")
	cmd.Stdin = bytes.NewReader(nil)
	out, err := cmd.Output()
	found := map[string]string{}
	for _, m := range libcMacro.FindAllStringSubmatch(string(out), -1) {
		found[m[1]] = m[2]
	}
	if err != nil || len(found) != 2 {
		return "", fmt.Errorf("query %s for the C library's version: found %v: %w", t.compiler, found, err)
	}
	return found[""] + "." + found["_MINOR"], nil
}
