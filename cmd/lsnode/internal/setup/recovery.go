//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/health"
)

// reportVote warns if a recovery may not restore the vote of the lost cluster's archive.
func (v view) reportVote() {
	switch votes, url := v.site.Archive.Votes, destinations(v.passed.values("archive"))[0]; {
	case v.passed.has("archive-votes"):
	case votes == nil:
		v.notef("warning: the file does not record whether the archive votes; two hosts fail over only with --archive-votes")
	case *votes && !canVote(url):
		v.notef("warning: the lost cluster's archive voted, but %s cannot; a failover now needs three hosts", url)
	}
}

// reportOmitted warns of each of the cluster's destinations that is not among the given ones.
func (v view) reportOmitted(cluster, given []string) {
	locate := func(url string) open.Location {
		at, _ := open.Parse(url) // the plan reports an invalid URL
		return open.Location{Scheme: at.Scheme, Endpoint: at.Endpoint, Account: at.Account, Host: at.Host, Bucket: at.Bucket, Path: at.Path}
	}
	rehearsal := ""
	if !v.passed.joins() { // the given archive may be a copy
		rehearsal = "; " + health.RehearsalAdvice
	}
	for _, url := range cluster {
		if !slices.ContainsFunc(given, func(other string) bool { return locate(other) == locate(url) }) {
			v.notef("warning: --archive omits %s, which may have newer backups and gets none from this host; to use it, repeat --archive%s",
				url, rehearsal)
		}
	}
}

// checkRecovery prints the backups' ages, and returns an error unless the archive has the backups of a lost cluster. The
// node checks that too, but systemd would retry it until the cluster's next reboot lets it take the archive.
func (v view) checkRecovery(ctx context.Context, p servicePlan) (origin string, _ error) {
	cfg := p.config
	var archived, used []string
	for _, url := range cfg.Archives() {
		found, err := v.probeAs(ctx, p.account, url, "")
		if err != nil && len(cfg.Archives()) > 1 {
			return "", fmt.Errorf("%w\nIf %s is lost too, omit its --archive", err, url)
		} else if err != nil {
			return "", err
		}
		if len(found.Names) > 0 {
			archived = append(archived, found.Names...)
			used = append(used, url)
		}
	}
	if len(archived) == 0 {
		return "", fmt.Errorf("NO BACKUP FOUND in %s; correct --archive, or mount its storage; "+
			"to start an empty cluster, run setup without --inherit", strings.Join(cfg.Archives(), ", "))
	}
	restored, ages := v.readBackups(ctx, p, archived)
	v.cli.Messagef("%s", ages)
	v.notef("checking that the cluster is not running")
	owned := false
	for _, url := range used {
		var survey archiving.Survey
		args := append(p.identityFlags(), "--survey-archive="+url, "--archive-interval="+cfg.ArchivePolicy.WithDefaults().Segment.String())
		if err := v.runAs(ctx, p.account, v.token, args, &survey); err != nil {
			return "", fmt.Errorf("check whether a cluster still uses %s: %w; repeat the setup once this host can read that archive", url, err)
		}
		if err := checkLost(url, survey, cfg.Adopt); err != nil {
			return "", err
		}
		if survey.Cluster != "" && survey.Cluster != v.site.Cluster {
			v.notef("warning: %s has the backups of cluster %s, but the file describes cluster %s", url, survey.Cluster, v.site.Cluster)
		}
		owned = owned || survey.Cluster != ""
	}
	if !owned && !cfg.Adopt {
		return "", fmt.Errorf("archive %s has no %s that identifies its cluster; to restore its backups anyway, pass --adopt-archive",
			used[0], layout.ClusterKey)
	}
	if err := v.checkPlaced(cfg, restored); err != nil {
		return "", err
	}
	origin = describeOrigin(cfg, archived, true)
	if v.token != v.site.Token {
		origin += "the recovered cluster has another token than the file; before you add hosts, run " + exportCommand + " here\n"
	}
	return origin, nil
}

// checkLost returns an error unless a survey allows a recovery. Signs of life count before the token and also in an
// adoption, because a file from before a rotation would otherwise lead to the takeover of a running cluster's archive.
func checkLost(url string, s archiving.Survey, adopt bool) error {
	if err := checkNoSignOfLife(url, s); err != nil { // a copy of the archive lists production's members too
		return fmt.Errorf("%w; %s", err, health.RehearsalAdvice)
	}
	if s.Cluster != "" && !s.TokenFits && !adopt {
		return fmt.Errorf("the token does not fit archive %s of cluster %s; if the token was rotated, use a newer file, or pass the "+
			"current token with --token-file; if that token and all hosts are lost, pass --adopt-archive", url, s.Cluster)
	}
	return nil
}

// checkNoSignOfLife returns an error, with the way to join, if the surveyed cluster seems to be running.
func checkNoSignOfLife(url string, s archiving.Survey) error {
	switch {
	case len(s.Members) > 0 && s.NoPrimary:
		return fmt.Errorf("the cluster of %s is still running; %s", url, health.JoinRemedy(s.Members, true))
	case len(s.Members) > 0:
		return fmt.Errorf("the cluster of %s is still running; to add this host, pass%s instead of --archive", url, asFlags("peers", s.Members[0]))
	case len(s.Strangers) > 0 && !s.TokenFits:
		return fmt.Errorf("the cluster of %s seems to be running, because a node with another token responds at its member's address %s; "+
			"to add this host, run %s there, and pass --peers instead of --archive; to replace that cluster, stop lsnode there first",
			url, s.Strangers[0], exportCommand)
	case s.Uploading:
		return fmt.Errorf("the cluster of %s is still uploading commits, although no member responds; to add this host, open the firewall "+
			"between the hosts, and pass --peers instead of --archive; to replace that cluster, stop it first", url)
	}
	return nil
}

// SurveyArchive calls [archiving.SurveyOwner] with this process's credentials.
func SurveyArchive(ctx context.Context, url, token string, identities []string, interval time.Duration) (archiving.Survey, error) {
	parsed, err := secure.ParseToken(token)
	if err != nil {
		return archiving.Survey{}, err
	}
	st, err := openWithKeys(ctx, url, identities)
	if err != nil {
		return archiving.Survey{}, err
	}
	return archiving.SurveyOwner(ctx, st, parsed, interval)
}
