package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// texts collects the architecture-independent release files, such as the systemd unit, configuration, manual and
// licenses, and returns their directory. It runs the newly built lsnode binary to generate the man pages and
// shell completions, so that they match that binary's version.
func (r *release) texts(program string) (string, error) {
	dir := filepath.Join(r.dir, "image", "texts")
	if err := os.MkdirAll(filepath.Join(dir, "completions"), 0o755); err != nil {
		return "", err
	}
	if out, err := exec.Command(program, "man", filepath.Join(dir, "man")).CombinedOutput(); err != nil {
		return "", fmt.Errorf("generate man pages: %w: %s", err, out)
	}
	for shell, name := range map[string]string{"bash": "lsnode.bash", "zsh": "_lsnode", "fish": "lsnode.fish"} {
		script, err := exec.Command(program, "completion", shell).Output()
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "completions", name), script, 0o644)
		}
		if err != nil {
			return "", fmt.Errorf("generate completion for %s: %w", shell, err)
		}
	}
	for name, from := range map[string]string{
		"LICENSE": "LICENSE", "README.md": "README.md", "lsnode.service": "deploy/lsnode.service",
		"lsnode.yml": "deploy/package/lsnode.yml", "hosts.sh": "deploy/hosts.sh", "SECURITY.md": "SECURITY.md",
	} {
		if err := copyFile(filepath.Join(r.root, from), filepath.Join(dir, name)); err != nil {
			return "", err
		}
	}
	if err := r.copyManual(dir); err != nil {
		return "", fmt.Errorf("copy the manual: %w", err)
	}
	licences, err := r.licences()
	if err != nil {
		return "", err
	}
	return dir, os.WriteFile(filepath.Join(dir, "LICENSES"), licences, 0o644)
}

// copyManual copies the manual's pages, and the deployment files to which they link, into dir.
func (r *release) copyManual(dir string) error {
	if err := os.Mkdir(filepath.Join(dir, "deploy"), 0o755); err != nil {
		return err
	}
	for _, name := range []string{"alerts.yml", "grafana.json", "compose.yml", "kubernetes.yaml", "lsnode.service"} {
		if err := copyFile(filepath.Join(r.root, "deploy", name), filepath.Join(dir, "deploy", name)); err != nil {
			return err
		}
	}
	return os.CopyFS(filepath.Join(dir, "docs"), os.DirFS(filepath.Join(r.root, "docs")))
}

// licences returns the license texts of the third-party code that lsnode links. Most of these licenses require
// their text to be distributed with the binary.
func (r *release) licences() ([]byte, error) {
	// Tests set r.root to earlier commits, which lack the script.
	script, err := filepath.Abs(filepath.Join("..", "..", "deploy", "licenses.sh"))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(script)
	cmd.Dir = r.root
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("collect the licenses: %w", err)
	}
	return text, nil
}

// checkSystemLicenses returns an error if the directory of texts lacks a license that comes from the build machine.
func checkSystemLicenses(texts string) error {
	text, err := os.ReadFile(filepath.Join(texts, "LICENSES"))
	if err != nil {
		return err
	}
	for _, heading := range []string{"glibc: copyright", "glibc: LGPL-2.1", "root certificates"} {
		if !bytes.Contains(text, []byte("==== "+heading)) {
			return fmt.Errorf("the licenses lack %q; build the release on Debian or Ubuntu, or pass -local", heading)
		}
	}
	return nil
}

// output runs cmd and returns its stdout. On failure, the error includes stderr.
func output(cmd *exec.Cmd) (string, error) {
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", cmd, err, messages.Bytes())
	}
	return string(out), err
}

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, info.Mode().Perm())
}
