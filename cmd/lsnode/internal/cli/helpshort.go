package cli

// introduction is the output of "lsnode" without arguments. Like the texts in shortHelp, it fits a terminal of 80 by 24.
const introduction = `Usage: lsnode <command> [flags]

SQLite replication with automatic failover, read replicas and continuous backup.

Example:
  lsnode run --db app=/srv/app/app.db

Common commands:
  demo         Watch replication, failover and restore on this machine
  run          Run the first node of a cluster
  join         Run a node that joins an existing cluster
  status       Show roles, positions and replication lag
  sql          Run SQL through any node
  switchover   Make another node the primary
  restore      Restore a database from its backup to a new file
  rollback     Roll a live database back to an earlier point in time

Run "lsnode --help" for usage and all commands.
`

// shortHelp holds the output of -h for the commands whose complete help takes many screens.
var shortHelp = map[string]string{
	"run": `Usage: lsnode run [flags]

Run a node. With an empty data directory it starts a new single-node cluster;
otherwise it resumes. Add more nodes with "lsnode join".

Example:
  lsnode run --db app=/srv/app/app.db

Essential flags:
` + essentialNodeFlags + `
Run "lsnode run --help" for all flags and more examples.
`,
	"join": `Usage: lsnode join [flags]

Run a node that joins an existing cluster.

Example:
  lsnode join --peers HOST1 --token-file cluster.token --db app=/srv/app/app.db

Essential flags:
  --peers=HOST[:PORT]  The --listen address of any member
  --token-file=FILE    A copy of cluster.token from a member's data directory
  --nonvoter           Run as a read replica, which never becomes primary
` + essentialNodeFlags + `
Run "lsnode join --help" for all flags and more examples.
`,
	"setup": `Usage: lsnode setup [flags]

Configure and start this host's systemd service. Other settings are kept.

Example:
  lsnode setup --user app --db app=/srv/app/app.db --archive s3://bucket/app

Essential flags:
  --user=USER          Run the node as this user, the application's
  --db=[NAME=]PATH     SQLite file to replicate; repeatable
  --archive=URL        Back up to s3://BUCKET/PREFIX, file:///DIR, Azure or SFTP
  --env=FILE           Add environment variables, such as archive credentials
  --peers=HOST[:PORT]  Join the cluster of this member
  --export -o FILE     Save the settings, the token and the credentials
  --inherit=FILE       Use that file to join (--peers) or recover (--archive)
  --exec=CMD           Run the application
  --exec-on=WHERE      Run it only on the "primary", or "always" on every host
  --port=[PORT=]APP    Proxy port 80, or PORT, to the application's port APP
  --check              Check the settings, and change nothing
  --await              Wait until the service is ready

Run "lsnode setup --help" for all flags and more examples.
`,
}

const essentialNodeFlags = `  --data-dir=DIR       Directory for the node's state (default: /var/lib/lsnode)
  --db=[NAME=]PATH     SQLite file to replicate; repeatable
  --name=NAME          Unique node name (default: the hostname)
  --archive=URL        Back up to s3://BUCKET/PREFIX, file:///DIR, Azure or SFTP
  --listen=HOST:PORT   Traffic between nodes (default: 0.0.0.0:7400)
  --http=HOST:PORT     Status page and API (default: 127.0.0.1:7480)
  --config=FILE        Read settings from this YAML file
`
