package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// words returns its second argument if the demo runs with two hosts, and its first argument otherwise.
func (s *scenario) words(three, two string) string {
	if s.two {
		return two
	}
	return three
}

// waitArchiveVote waits until the archive is the third voter, so that one host may fail. It does nothing in
// the three-node demo.
func (s *scenario) waitArchiveVote(ctx context.Context) error {
	if !s.two {
		return nil
	}
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	_, err = primary.WaitFor(ctx, "an archive that votes",
		func(st testcluster.Status) bool { return st.Archive.Vote.MayFail == 1 })
	if err != nil {
		return err
	}
	s.screen.logf("The archive is the third voter: one of the two hosts may fail")
	return nil
}

// checkSync runs "lsnode sync" after one of the two hosts was killed. It checks that the latest commit is
// still stored in two locations: the remaining host and the archive. It does nothing in the three-node demo.
func (s *scenario) checkSync(ctx context.Context) error {
	if !s.two {
		return nil
	}
	for try := 1; ; try++ {
		primary, err := s.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		begun := time.Now()
		locations, err := syncLocations(ctx, primary)
		if err == nil {
			s.screen.logf("lsnode sync on %s returned after %s: the bank's commits are stored twice, %s", primary.Name,
				since(begun), strings.Join(locations, " and "))
			return nil
		}
		if try == syncTries || ctx.Err() != nil {
			return err
		}
	}
}

// syncTries is the maximum number of attempts in checkSync. An attempt can fail if the primary loses its
// lease on a busy machine.
const syncTries = 5

// syncLocations runs "lsnode sync" and returns the names of the voters that have the latest commit. It returns
// an error if there are fewer than two.
func syncLocations(ctx context.Context, primary *testcluster.Node) ([]string, error) {
	out, err := primary.Run(ctx, "sync", testcluster.DatabaseName, "--json", "--timeout", "30s")
	if err != nil {
		return nil, err
	}
	var response struct {
		Nodes []string `json:"nodes"`
	}
	if err := json.Unmarshal([]byte(out), &response); err != nil {
		return nil, fmt.Errorf("parse the sync response of %s: %w", primary.Name, err)
	}
	if len(response.Nodes) < 2 {
		return nil, fmt.Errorf("sync on %s: the newest commit is on %v only", primary.Name, response.Nodes)
	}
	return response.Nodes, nil
}
