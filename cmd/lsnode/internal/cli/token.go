package cli

type tokenCmd struct {
	New    tokenNewCmd    `cmd:"" help:"Create a token. By default it is a cluster token, to distribute to all nodes before they start."`
	Rotate tokenRotateCmd `cmd:"" help:"Replace the token of a running cluster without downtime. Every node adopts the new token and then rejects the old one. The rotation continues if the command exits; run it again to wait for completion."`
}
