# Each application's script defines two functions, and knows nothing of lsnode:
#
#   prepare   runs on every host, and creates the user, the directories and the unit
#   create    runs on the first server, and creates the databases, the configuration and the account "alice"

# "unit NAME COMMAND [SETTING]" creates the user, directory and unit for a package that has none.
unit() {
	useradd --system --create-home --home-dir "/srv/$1" "$1"
	cat >"/etc/systemd/system/$1.service" <<-END
		[Service]
		User=$1
		WorkingDirectory=/srv/$1
		ExecStart=$2
		${3-}
		[Install]
		WantedBy=multi-user.target
	END
}
