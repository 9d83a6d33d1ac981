//go:build linux && cgo

package setup

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// scanPatience is how long "lsnode setup --await" lets a first scan yield a slow disk to the application.
const scanPatience = 15 * time.Second

// readProgress keeps paced reads from making "lsnode setup --await" time out. It holds how far each download has come.
type readProgress map[string]int64

// poll reports whether a download has come further than ever before. If hurry is set, it also makes a primary finish its
// scans at full speed, which a sync request does even though it fails.
func (p readProgress) poll(ctx context.Context, client *api.Client, hurry bool) (advanced bool) {
	st, _ := client.Status(ctx) // a node that does not respond has made no progress
	for _, db := range st.Databases {
		if db.Progress != nil && db.Progress.Done > p[db.Name] {
			p[db.Name], advanced = db.Progress.Done, true
		}
		if hurry && st.Role == api.RoleCandidate && db.State == api.StateFenced {
			_, _ = client.Sync(ctx, db.Name, servicePollInterval)
			hurry = false // One request covers all databases.
		}
	}
	return advanced
}
