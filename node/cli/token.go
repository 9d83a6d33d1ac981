package cli

type tokenCmd struct {
	New    tokenNewCmd    `cmd:"" help:"Make a token before there is a cluster, to hand it to all nodes."`
	Rotate tokenRotateCmd `cmd:"" help:"Change the token of a running cluster, without an outage: every node takes the new one, and then refuses the old one. What is begun goes on by itself, also when the command has ended; given again it waits for it."`
}
