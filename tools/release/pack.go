package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// pack creates the tar archive, the Debian and RPM packages and the bill of materials for one target
// architecture.
func (r *release) pack(t target, program, texts string) error {
	stage, err := os.MkdirTemp("", "lsnode-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	if err := errors.Join(os.CopyFS(stage, os.DirFS(texts)),
		copyFile(program, filepath.Join(stage, "lsnode"))); err != nil {
		return err
	}
	name := fmt.Sprintf("lsnode_%s_linux_%s", r.number(), t.arch)
	if err := r.archive(name, stage); err != nil {
		return err
	}
	if err := forPackages(stage, r.time); err != nil {
		return err
	}
	for _, format := range []string{"deb", "rpm"} {
		if err := r.packageAs(format, t.arch, stage); err != nil {
			return fmt.Errorf("build %s package: %w", format, err)
		}
	}
	return r.components(t, program, name+".cdx.json")
}

// number returns the version without its leading "v".
func (r *release) number() string { return strings.TrimPrefix(r.version, "v") }

// archive creates a reproducible .tar.gz of dir. It preserves only the files' names, contents and
// executable bits.
func (r *release) archive(name, dir string) (err error) {
	out, err := os.Create(filepath.Join(r.dir, name+".tar.gz"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	packed, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	if err != nil {
		return err
	}
	files := tar.NewWriter(packed)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		mode := int64(0o644)
		if info.Mode()&0o100 != 0 {
			mode = 0o755
		}
		inside, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name + "/" + inside, Mode: mode, Size: int64(len(text)), ModTime: r.time,
			Format: tar.FormatPAX}
		if err := files.WriteHeader(header); err != nil {
			return err
		}
		_, err = files.Write(text)
		return err
	})
	return errors.Join(err, files.Close(), packed.Close())
}

// packageAs builds a package in the given format from deploy/package/nfpm.yaml.
func (r *release) packageAs(format, arch, stage string) (err error) {
	packaging := filepath.Join(r.root, "deploy", "package")
	vars := map[string]string{"VERSION": r.number(), "ARCH": arch, "STAGE": stage, "SCRIPTS": packaging}
	config, err := nfpm.ParseFileWithEnvMapping(filepath.Join(packaging, "nfpm.yaml"),
		func(name string) string { return vars[name] })
	if err != nil {
		return err
	}
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	info.MTime = r.time
	for _, script := range []*string{&info.Scripts.PostInstall, &info.Scripts.PreRemove, &info.Scripts.PostRemove} {
		*script = os.Expand(*script, func(name string) string { return vars[name] })
	}
	info = nfpm.WithDefaults(info)
	if err := nfpm.Validate(info); err != nil {
		return err
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	out, err := os.Create(filepath.Join(r.dir, packageName(packager, info)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	return packager.Package(info, out)
}

// packageName returns a package's file name. A prerelease's version needs a tilde to sort before the release. The name has
// a dot instead, because GitHub renames assets with special characters, which then no longer match SHA256SUMS.
func packageName(packager nfpm.Packager, info *nfpm.Info) string {
	return strings.ReplaceAll(packager.ConventionalFileName(info), "~", ".")
}

// sums writes the file SHA256SUMS, which lists the checksum of each file at the top level of the output
// directory.
func (r *release) sums() error {
	entries, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	var all bytes.Buffer
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		f, err := os.Open(filepath.Join(r.dir, e.Name()))
		if err != nil {
			return err
		}
		sum := sha256.New()
		size, err := io.Copy(sum, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		fmt.Fprintf(&all, "%x  %s\n", sum.Sum(nil), e.Name())
		fmt.Printf("%6.1f MB  %s\n", float64(size)/1e6, filepath.Join(r.dir, e.Name()))
	}
	return os.WriteFile(filepath.Join(r.dir, "SHA256SUMS"), all.Bytes(), 0o644)
}
