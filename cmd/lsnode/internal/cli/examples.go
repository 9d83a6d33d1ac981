package cli

import (
	"strings"

	"github.com/alecthomas/kong"
)

// example is a sample command line and its explanation.
type example struct{ line, why string }

// examples maps a command's name to the examples shown in its help.
var examples = map[string][]example{
	"run": {
		{"lsnode run --name n1 --db app=/srv/app.db",
			"start a single-node cluster that other nodes can join"},
		{"lsnode run --db-dir /srv/db --archive s3://bucket/app",
			"replicate and back up all databases in a directory"},
		{"lsnode run --db app=/srv/app.db --archive s3://bucket/app --archive file:///mnt/backup/app",
			"back up to two destinations"},
		{"lsnode run --config /etc/lsnode/lsnode.yml", "read the settings from a file"},
		{"lsnode run --db app=/srv/app.db --http 0.0.0.0:7480 --http-cert http.crt --http-key http.key --http-read-token-file readers",
			"serve the HTTP API to other hosts, with TLS and tokens"},
	},
	"join": {
		{"lsnode join --peers n1:7400 --token-file token",
			"join and store replicas in /var/lib/lsnode/db"},
		{"lsnode join --peers n1:7400,n2:7400 --nonvoter --token-file token",
			"join as a read replica"},
	},
	"status": {
		{"lsnode status", "show the local node's status"},
		{"lsnode status --http n2:7480 --json", "show another node's status as JSON"},
		{"lsnode status --http https://n2:7480 --http-ca ca.crt --http-token-file token",
			"connect with TLS and a token"},
		{"lsnode status --watch=2s", "refresh every two seconds"},
	},
	"health": {
		{"lsnode health", "use as a container health check"},
		{"lsnode health --cluster", "check whether the data is safe, for example from cron"},
	},
	"events": {
		{"lsnode events", "stream new events until interrupted"},
		{"lsnode events --since 0 --types primary", "show past and future changes of primary"},
		{"lsnode events --json --since 4711", "resume after the last processed event"},
	},
	"changes": {
		{"lsnode changes app", "stream row changes until interrupted"},
		{"lsnode changes app --table orders --from start --json",
			"print all rows of one table, then its changes, as JSON"},
		{"lsnode changes app --archive s3://bucket/app --from 10h --to now",
			"show the last ten hours of changes, using only the archive"},
		{"lsnode changes app --from 2d --to now --summary", "find a mistake of the last two days"},
	},
	"backfill": {
		{"lsnode backfill app --sink crm --table orders",
			"send all rows of orders to the sink crm again"},
	},
	"sync": {
		{"lsnode sync app", "on the primary's host, wait until all commits so far can survive a failover"},
	},
	"sql": {
		{"lsnode sql app", "start an interactive shell, or run the script on standard input"},
		{"lsnode sql --spreadsheet app", "print rows as CSV for a spreadsheet"},
	},
	"extension": {
		{"lsnode extension -o /usr/local/lib/lsnode.so", "install it for all applications on this host"},
		{"lsnode extension", "write it to the user's cache directory and print the path"},
	},
	"wait": {
		{"lsnode wait app BOOKMARK --timeout 10s", "wait until local reads see that commit"},
	},
	"once": {
		{"lsnode once --every-deploy -- bin/rails db:migrate",
			"run in every host's start script, before the application"},
		{"lsnode once --db app --id prices-in-cents -- python convert_prices.py",
			"run a script that must not be repeated"},
	},
	"on-primary": {
		{"lsnode on-primary --as-app -- bin/rails console", "as root, open a console that can write"},
		{"lsnode on-primary --skip --as-app -- php artisan schedule:run", "run from root's crontab on every host"},
		{"lsnode on-primary --worker -- bin/jobs", "run as a service or container on every host"},
	},
	"switchover": {
		{"lsnode switchover", "promote the best candidate"},
		{"lsnode switchover --to n2", "promote n2"},
	},
	"history": {
		{"lsnode history", "list all recorded changes of primary, with details of the latest"},
		{"lsnode history 7", "show the change that started epoch 7"},
		{"lsnode history --json", "print JSON"},
	},
	"restart-app": {
		{"lsnode restart-app", "deploy the release that is now on all hosts"},
		{"lsnode restart-app --node n2", "restart only on n2"},
	},
	"drill": {
		{"lsnode drill --switchover", "test a switchover; use --to to switch back"},
		{"lsnode drill --kill", "on a follower, kill lsnode on the primary"},
		{"lsnode drill --kill --yes --json", "run unattended, as a scheduled drill"},
	},
	"undo": {
		{"lsnode undo app --txid 4711", "print SQL that brings back the rows that this transaction deleted"},
		{"lsnode undo app --txid 4711-4790 --table prices --include updates", "also reverse updates, in one table"},
	},
	"rollback": {
		{"lsnode rollback app --timestamp 1h30m",
			"roll back 90 minutes, after confirmation"},
		{"lsnode rollback app --txid 4711 --yes --restart", "roll back to transaction 4711 without confirmation, and restart the application"},
	},
	"snapshot": {
		{"lsnode snapshot app", "take a snapshot before a migration"},
	},
	"leave": {
		{"lsnode leave", "remove the local node"},
	},
	"remove": {
		{"lsnode remove n3", "remove n3, which is permanently lost"},
		{"lsnode remove web-1 web-2 web-3", "remove several read replicas"},
	},
	"pause": {
		{"lsnode pause", "before maintenance; undo it with lsnode resume"},
	},
	"resume": {
		{"lsnode resume", "after maintenance"},
	},
	"register": {
		{"lsnode register /srv/orders.db", "replicate the file under the name orders"},
		{"lsnode register shop=/srv/orders.db", "replicate it under the name shop"},
	},
	"unregister": {
		{"lsnode unregister orders", "stop replicating on all nodes; no file is deleted"},
		{"lsnode unregister orders --delete", "remove it from all hosts now, and from the archive after the retention period"},
	},
	"accept": {
		{"lsnode accept app", "keep the file that replaced the database app"},
	},
	"reseed": {
		{"lsnode reseed n2", "check and repair all replicas on n2"},
	},
	"release": {
		{"lsnode release /srv/app.db", "after lsnode leave, make the file writable again"},
	},
	"verify": {
		{"lsnode verify", "compare the checksums of all databases"},
		{"lsnode verify app --deep", "reread every page of app on every node"},
	},
	"quarantine list": {
		{"lsnode quarantine list", "list the commits that this node had and the cluster lacks"},
	},
	"quarantine show": {
		{"lsnode quarantine show 20260506", "print SQL for the entry with this ID prefix"},
		{"lsnode quarantine show 20260506 --with /srv/app.db", "compare with a specific file"},
	},
	"quarantine export": {
		{"lsnode quarantine export 20260506 -o /tmp/app.db", "export the database including the lost commits"},
	},
	"quarantine drop": {
		{"lsnode quarantine drop 20260506", "delete the entry, after confirmation"},
	},
	"recover": {
		{"lsnode recover", "show each member's position and ask for confirmation"},
	},
	"restore": {
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db",
			"restore the latest state of orders from the archive s3://bucket/app"},
		{"lsnode restore file:///archive/orders -o orders.db --timestamp '2026-05-06 07:08:09'", "restore to a point in time"},
		{"lsnode restore orders -o orders.db",
			"restore from the local node's archive, using the most recent destination"},
		{"lsnode restore file:///archive/orders -o orders.db --txid 4711 --force",
			"restore to transaction 4711, overwriting the existing file"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --identity archive.key", "restore from an encrypted archive"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --follow --http 127.0.0.1:7480",
			"maintain a read-only replica from the archive"},
		{"lsnode restore s3://bucket/app/orders -o /srv/orders.db --follow --promote",
			"make that replica writable after the cluster is lost"},
	},
	"archive list": {
		{"lsnode archive list s3://bucket/app", "list all databases and their restorable ranges"},
		{"lsnode archive list", "list the local node's archive"},
	},
	"archive keygen": {
		{"lsnode archive keygen -o archive.key", "create one key for all nodes and print its recipient"},
	},
	"archive check": {
		{"lsnode archive check s3://bucket/app/orders --parallelism 16", "check every object of one database"},
	},
	"archive test": {
		{"lsnode archive test app", "test that app can be restored now"},
	},
	"token new": {
		{"lsnode token new -o token", "write a cluster token to a file, to copy to every host"},
		{"lsnode token new --for-http -o readers", "create a token for --http-read-token-file"},
		{"lsnode token new --for-sql app:write -o /etc/lsnode/sql", "add a SQL client's token to the --http-sql-token-file"},
		{"lsnode token new --for-changes app -o /etc/lsnode/sql", "add a token for a consumer of row changes to the same file"},
	},
	"token rotate": {
		{"lsnode token rotate", "rotate to a random token, stored in each node's data directory"},
		{"lsnode token rotate --new-token-file new.token",
			"rotate to a token created with lsnode token new"},
		{"lsnode token rotate --force", "continue without unreachable nodes"},
		{"lsnode token rotate --cancel", "cancel, if no node uses the new token yet"},
	},
	"config check": {
		{"lsnode config check /etc/lsnode/lsnode.yml", "check the file before a restart or reload"},
	},
	"setup": {
		{"lsnode setup --user app --db app=/srv/app/app.db --archive s3://bucket/app --env credentials --await",
			"back up one server"},
		{"lsnode setup --archive-failover 1m --exec ./server --exec-dir /opt/app/v1 --proxy :80=127.0.0.1:3000 --await",
			"prepare for failover: run the application, and proxy port 80 to it"},
		{"lsnode setup --proxy-replica-paths '/,/articles/*' --await", "serve reads on every host"},
		{"lsnode setup --exec-dir /opt/app/v2 --await", "deploy a release: on each host, the primary first"},
		{"lsnode setup --export -o site.json", "on a working host: save the file for the next two commands"},
		{"lsnode setup --inherit site.json --peers host1 --await", "add or replace a host"},
		{"lsnode setup --inherit site.json --archive s3://bucket/app --await", "recover after the loss of all hosts"},
	},
	"completion": {
		{"lsnode completion bash > /etc/bash_completion.d/lsnode", "for all users of bash"},
		{"lsnode completion zsh > ~/.zfunc/_lsnode", "for zsh, with ~/.zfunc in its fpath"},
		{"lsnode completion fish > ~/.config/fish/completions/lsnode.fish", "for fish"},
	},
	"demo": {
		{"lsnode demo", "run the demo, which takes less than a minute"},
		{"lsnode demo --keep --dir /tmp/demo", "keep the files for inspection"},
	},
	"version": {
		{"lsnode version --json", "print JSON"},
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
