package archiver

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// refreshManifestMeta brings the result of [Config.Meta] into the newest manifest, once per term. Only an upload creates the
// manifest of this epoch, so a database without commits would keep the metadata of an earlier run.
//
// The backup is intact without that metadata, so a failure is only logged. The next restorability check retries, unless the
// store has refused the request.
func (a *Archiver) refreshManifestMeta(ctx context.Context, s store.Store, d *Database, plan *restore.Plan) {
	if a.cfg.Meta == nil || d.metaRefreshed {
		return
	}
	err := a.replaceOutdatedMeta(ctx, s, d, layout.EpochFolder(d.name, plan.Manifest().Epoch, s.Directory()).Manifest())
	d.metaRefreshed = err == nil || errors.Is(err, store.ErrDenied) || errors.Is(err, store.ErrSealed)
	if err != nil && ctx.Err() == nil {
		a.cfg.Logger.Warn("cannot update the archive's record of the database's path; the next commit updates it",
			"database", d.name, "error", err)
	}
}

// replaceOutdatedMeta rewrites a manifest of this node if it lacks a value of [Config.Meta]. The manifest keeps its content.
// Another node's values stay, because this node may be the misconfigured one: no application has committed here.
func (a *Archiver) replaceOutdatedMeta(ctx context.Context, s store.Store, d *Database, key string) error {
	want := a.cfg.Meta(d.name)
	if len(want) == 0 {
		return nil
	}
	o, err := s.Stat(ctx, key)
	if err != nil || hasAll(o.Meta, want) || layout.NodeName(o.Meta) != a.cfg.Name {
		return err
	}
	text, err := readManifest(ctx, s, key)
	if err != nil {
		return err
	}
	meta := layout.ManifestMeta(layout.NodeName(o.Meta), cmp.Or(a.cfg.File(d.name), layout.FileName(o.Meta)))
	maps.Copy(meta, want)
	_, err = s.Replace(ctx, key, o.Version, text, meta)
	return err
}

// hasAll reports whether meta has every key of want, with the same value.
func hasAll(meta, want store.Meta) bool {
	for key, value := range want {
		if meta[key] != value {
			return false
		}
	}
	return true
}
