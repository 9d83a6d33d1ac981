package cli

import "time"

// followFlags are the flags of "lsnode restore --follow".
type followFlags struct {
	Follow         bool          `short:"f" help:"Go on: keep the file at the archive's newest state, as a read-only copy, until interrupted. The next call goes on with it."`
	FollowInterval time.Duration `help:"How long to wait, following, after something new has come. While nothing comes the pauses grow to 60 times that." default:"1s" placeholder:"DURATION"`
	Promote        bool          `help:"With --follow: take what the archive has once more, and make the copy an ordinary database, to which applications can write."`
	HTTP           string        `name:"http" help:"Following, answer /readyz, /replica, /metrics and /v1/status there, to whoever reaches it. Default: nowhere." placeholder:"HOST:PORT"`
}
