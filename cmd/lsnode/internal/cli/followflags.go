package cli

import "time"

// followFlags are the flags of "lsnode restore --follow".
type followFlags struct {
	Follow         bool          `short:"f" help:"Keep the file up to date as a read-only replica until interrupted. Running the command again resumes."`
	FollowInterval time.Duration `help:"With --follow, how often to poll the archive. While nothing changes, the interval grows to 60 times this value." default:"1s" placeholder:"DURATION"`
	Promote        bool          `help:"With --follow, catch up once more and turn the replica into an ordinary writable database."`
	HTTP           string        `name:"http" help:"With --follow, serve /readyz, /replica, /metrics and /v1/status at this address, without authentication." placeholder:"HOST:PORT"`
}
