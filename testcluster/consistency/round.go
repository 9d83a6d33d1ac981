package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// round is one cluster, and the record of its clients' operations.
type round struct {
	*chaos.Rig
	transports map[*testcluster.Node]*http.Transport
	record     record
	// restored, if set, is the path of a restore that replaces the replicas as the final state.
	restored string
}

// runRound starts a cluster with extra flags in a new directory below o.Dir. It calls play to run the clients and the
// faults, and judges the operations. It keeps the directory after an error or a broken promise, or if o.Keep is set.
func runRound(ctx context.Context, o chaos.Options, p chaos.RigPlan, flags []string,
	play func(*round, context.Context) error) (_ verdicts, err error) {
	if o.Dir, err = os.MkdirTemp(o.Dir, "round-"); err != nil {
		return nil, err
	}
	r := &round{transports: map[*testcluster.Node]*http.Transport{}, record: record{ops: map[*workload][]*model.Op{}}}
	if r.Rig, err = chaos.NewRig(o, p, r.startApplication); err != nil {
		return nil, err
	}
	var result verdicts
	if err = r.start(ctx, p, flags); err == nil {
		stopWatching := r.watchTerms(ctx)
		playErr := play(r, ctx)
		if r.record.terms = stopWatching(); len(r.record.terms) == 0 {
			playErr = errors.Join(playErr, errors.New("no node was seen to be primary"))
		}
		// A cluster that did not recover under load may do so now, and its history is especially worth judging.
		result, err = r.judge(ctx)
		err = errors.Join(playErr, err)
	}
	violations := result.promised().Violations
	if err = errors.Join(err, r.Close()); err == nil && len(violations) == 0 && !o.Keep {
		return result, os.RemoveAll(o.Dir)
	}
	for _, v := range violations {
		fmt.Println("  violation:", v)
		err = errors.Join(err, v.Draw(filepath.Join(o.Dir, v.History+".html")))
	}
	fmt.Println("  the files are in", o.Dir)
	return result, errors.Join(err, r.record.save(filepath.Join(o.Dir, "operations.jsonl")))
}

func (r *round) extensionPath() string { return filepath.Join(r.Dir, "lsnode.so") }

// archiveDir is the archive of a cluster that has no S3 server.
func (r *round) archiveDir() string { return filepath.Join(r.Dir, "archive") }

func (r *round) start(ctx context.Context, p chaos.RigPlan, flags []string) error {
	tokens := filepath.Join(r.Dir, "sql-tokens")
	for _, n := range r.Nodes {
		r.transports[n] = &http.Transport{DialContext: n.Dial, MaxIdleConnsPerHost: 100, DisableCompression: true}
		n.Args = append(n.Args, "--http-sql-token-file", tokens, "--extension", "--proxy", proxyAddress+"="+applicationAddress)
		if !p.NeedsS3() {
			n.Args = append(n.Args, "--archive", "file://"+r.archiveDir())
		}
		n.Args = append(n.Args, flags...)
	}
	_, err := r.Nodes[0].Exec(ctx, "extension", "-o", r.extensionPath())
	if err := errors.Join(err, os.WriteFile(tokens, []byte(sqlToken+" *:write\n"), 0o600), os.Mkdir(r.archiveDir(), 0o755),
		execFile(r.Nodes[0].DB(testcluster.DatabaseName), schema)); err != nil {
		return err
	}
	return r.Start(ctx)
}

func (r *round) startApplication(n *testcluster.Node) (*app.Child, error) {
	return n.Space.Launcher(r.Apps).Start(applicationCommand, n.Name, n.DB(testcluster.DatabaseName), r.extensionPath(), n.HTTP)
}

// judge checks the operations against the final state.
func (r *round) judge(ctx context.Context) (verdicts, error) {
	path := r.restored
	if path == "" {
		if err := r.Converge(ctx); err != nil {
			return nil, err
		}
		path = r.Nodes[0].DB(testcluster.DatabaseName)
	}
	final, err := readRows(path)
	if err != nil {
		return nil, err
	}
	return r.record.judge(final), nil
}
