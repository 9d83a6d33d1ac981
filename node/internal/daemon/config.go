package daemon

import "github.com/lsnode/lsnode/node/config"

// These types appear in most files of the package.
type (
	Config   = config.Config
	Database = config.Database
)
