package cli

import (
	"strings"

	"github.com/alecthomas/kong"
)

// example is a sample command line and its explanation.
type example struct{ line, why string }

// examples maps each command to the examples shown in its help.
var examples = map[string][]example{
	"run": {
		{"lsnode run --name n1 --data-dir /var/lib/lsnode --db /srv/app.db", "a cluster of one, to which others can join"},
		{"lsnode run --data-dir /var/lib/lsnode --db-dir /srv/db --archive s3://bucket/app",
			"all databases of a directory, with an archive"},
		{"lsnode run --data-dir /var/lib/lsnode --db /srv/app.db --archive s3://bucket/app --archive file:///mnt/backup/app",
			"with an archive in two places"},
		{"lsnode run --config /etc/lsnode.yml", "flags from a file"},
		{"lsnode run --data-dir /var/lib/lsnode --db /srv/app.db --http 0.0.0.0:7480 --http-cert http.crt --http-key http.key --http-read-token-file readers",
			"endpoints for other hosts, over TLS, to who has a token"},
	},
	"join": {
		{"lsnode join --peers n1:7400 --data-dir /var/lib/lsnode --token-file token", "with copies in /var/lib/lsnode/db"},
		{"lsnode join --peers n1:7400,n2:7400 --nonvoter --data-dir /var/lib/lsnode --token-file token", "a read replica"},
	},
	"status": {
		{"lsnode status", "what the node of this host knows"},
		{"lsnode status --http n2:7480 --json", "what another one knows, for programs"},
		{"lsnode status --http https://n2:7480 --http-ca ca.crt --http-token-file token",
			"over TLS, from a node that wants a token for it"},
		{"lsnode status --watch=2s", "again every two seconds"},
	},
	"health": {
		{"lsnode health", "for the health check of a container"},
	},
	"events": {
		{"lsnode events", "follow what happens, until interrupted"},
		{"lsnode events --since 0 --types primary", "changes of primary, also those of the past"},
		{"lsnode events --json --since 4711", "go on after the event that was handled last"},
	},
	"changes": {
		{"lsnode changes app", "follow which rows change, until interrupted"},
		{"lsnode changes app --table orders --from start --json",
			"all rows of one table, and then what changes, for programs"},
		{"lsnode changes app --archive s3://bucket/app --from 10h --to now",
			"what has changed since last night, by the archive alone"},
	},
	"backfill": {
		{"lsnode backfill app --sink crm --table orders",
			"on the primary's host: the sink crm gets all rows of orders again"},
	},
	"sync": {
		{"lsnode sync app", "on the primary's host: no failover loses what was committed so far"},
	},
	"sql": {
		{"lsnode sql app", "start an interactive shell, or run the script on standard input"},
		{"lsnode sql --spreadsheet app", "print rows as CSV for a spreadsheet"},
	},
	"extension": {
		{"lsnode extension -o /usr/local/lib/lsnode.so", "for all applications of this host"},
		{"lsnode extension", "one of this user's own; prints its path"},
	},
	"wait": {
		{"lsnode wait app BOOKMARK --timeout 10s", "until reads here see that commit"},
	},
	"once": {
		{"lsnode once -- bin/rails db:migrate",
			"in the start script of every host, before the application"},
		{"lsnode once --db app --id v1.2.3 --retry -- python manage.py migrate",
			"for release v1.2.3; again if it was cut off"},
	},
	"switchover": {
		{"lsnode switchover", "to the best placed node"},
		{"lsnode switchover --to n2", "to n2"},
	},
	"history": {
		{"lsnode history", "all changes of primary that are kept, and the newest step by step"},
		{"lsnode history 7", "the one to epoch 7"},
		{"lsnode history --json", "for programs"},
	},
	"restart-app": {
		{"lsnode restart-app --data-dir /var/lib/lsnode", "deploy the release that is now on all hosts"},
		{"lsnode restart-app --data-dir /var/lib/lsnode --node n2", "only on the host of n2"},
	},
	"drill": {
		{"lsnode drill --switchover", "hand over, and back again with --to"},
		{"lsnode drill --kill", "on a follower: kill the primary's lsnode"},
		{"lsnode drill --kill --yes --json", "for a scheduled drill"},
	},
	"rollback": {
		{"lsnode rollback app --timestamp 1h30m",
			"to what it was one and a half hours ago, after asking"},
		{"lsnode rollback app --txid 4711 --yes", "to what it was after commit 4711"},
	},
	"snapshot": {
		{"lsnode snapshot app", "before a migration, to restore or roll back to"},
	},
	"leave": {
		{"lsnode leave", "this host's node"},
	},
	"remove": {
		{"lsnode remove n3", "on any node: n3 won't come back"},
	},
	"pause": {
		{"lsnode pause", "before maintenance; lsnode resume ends it"},
	},
	"resume": {
		{"lsnode resume", "after maintenance"},
	},
	"register": {
		{"lsnode register /srv/orders.db", "on the primary's host, as orders"},
		{"lsnode register shop=/srv/orders.db", "as shop"},
	},
	"unregister": {
		{"lsnode unregister orders", "on all nodes; no file is removed"},
	},
	"reseed": {
		{"lsnode reseed n2", "all copies of n2"},
	},
	"release": {
		{"lsnode release /srv/app.db", "after lsnode leave: applications may write it again"},
	},
	"verify": {
		{"lsnode verify", "all databases, by their checksums"},
		{"lsnode verify app --deep", "every page of app from every disk"},
	},
	"quarantine list": {
		{"lsnode quarantine list", "what this host's node had and the cluster has not"},
	},
	"quarantine show": {
		{"lsnode quarantine show 20260506", "in SQL, the entry that begins like this"},
		{"lsnode quarantine show 20260506 --with /srv/app.db --limit 1000",
			"compared with a file"},
	},
	"quarantine export": {
		{"lsnode quarantine export 20260506 -o /tmp/app.db", "the whole database as it was there"},
	},
	"quarantine drop": {
		{"lsnode quarantine drop 20260506", "after asking"},
	},
	"recover": {
		{"lsnode recover", "shows what is known, and asks"},
	},
	"restore": {
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db",
			"database orders of the archive s3://bucket/app, the newest"},
		{"lsnode restore file:///archive/orders -o orders.db --timestamp '2026-05-06 07:08:09'", "as it was then"},
		{"lsnode restore orders -o orders.db --config /etc/lsnode/lsnode.yml",
			"from the node's archive: of its places the one with the newest state"},
		{"lsnode restore file:///archive/orders -o orders.db --txid 4711 --force",
			"after commit 4711, over the file that is there"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --identity archive.key", "of an encrypted archive"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --follow --http 127.0.0.1:7480",
			"and keep it at the newest state, for reading"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --follow --promote",
			"the archive's cluster is lost: make that copy one to write to"},
	},
	"archive list": {
		{"lsnode archive list s3://bucket/app", "all databases, and to when they can be restored"},
		{"lsnode archive list --config /etc/lsnode/lsnode.yml", "those of the node's archive"},
	},
	"archive keygen": {
		{"lsnode archive keygen -o archive.key", "one key for all nodes; what it shows is the recipient"},
	},
	"archive check": {
		{"lsnode archive check s3://bucket/app/orders --parallelism 16", "every object of one database"},
	},
	"archive test": {
		{"lsnode archive test app", "on the primary's host: could app be restored now?"},
	},
	"token new": {
		{"lsnode token new -o token", "into a file, to copy it to every host"},
		{"lsnode token new --for-http -o readers", "for --http-read-token-file"},
		{"lsnode token new --for-sql app:write -o /etc/lsnode/sql", "for a SQL client, to --http-sql-token-file"},
		{"lsnode token new --for-changes app -o /etc/lsnode/sql", "for a consumer of row changes, to the same file"},
	},
	"token rotate": {
		{"lsnode token rotate", "on any node; the new token is in the data dir of each then"},
		{"lsnode token rotate --new-token-file new.token",
			"to a token of your own, made by lsnode token new"},
		{"lsnode token rotate --force", "go on without nodes that are gone"},
		{"lsnode token rotate --cancel", "no node uses the new one yet"},
	},
	"config check": {
		{"lsnode config check /etc/lsnode.yml", "before a restart or a reload"},
	},
	"setup": {
		{"lsnode setup --user app --db /srv/app/app.db --port 3000",
			"a single host that proxies port 80 to the application on port 3000"},
		{"lsnode setup --archive s3://bucket/app --env credentials", "add an archive later"},
	},
	"completion": {
		{"lsnode completion bash > /etc/bash_completion.d/lsnode", "for all users of bash"},
		{"lsnode completion zsh > ~/.zfunc/_lsnode", "for zsh, with ~/.zfunc in its fpath"},
		{"lsnode completion fish > ~/.config/fish/completions/lsnode.fish", "for fish"},
	},
	"demo": {
		{"lsnode demo", "it takes less than a minute"},
		{"lsnode demo --keep --dir /tmp/demo", "and leaves its files to look at"},
	},
	"version": {
		{"lsnode version --json", "for programs"},
	},
}

// addExamples appends the examples to the detailed help of each command.
func addExamples(model *kong.Application) {
	for _, leaf := range model.Leaves(true) {
		all := examples[leaf.Path()]
		if len(all) == 0 {
			continue
		}
		if leaf.Detail != "" {
			leaf.Detail += "\n\n"
		}
		var b strings.Builder
		for _, e := range all {
			b.WriteString("  # " + e.why + "\n  " + e.line + "\n")
		}
		leaf.Detail += "Examples:\n\n" + strings.TrimRight(b.String(), "\n")
	}
}
