# The shared part of the frameworks' scripts. Each script also defines "upgrade", which creates the second release.
#
# Every application has the same parts:
#
#   POST /login                  starts a session, which the next two routes require
#   POST /articles/NAME          stores a note, and enqueues a job
#   GET  /articles/NAME          shows the note
#   GET  /articles/cached/KEY    shows the key, through a cache in the database
#   GET  /finished               lists the notes whose jobs have run
#   GET  /                       shows the release's directory, and the columns of the notes
#   a task                       creates /tmp/task-started, and then adds "task" to the finished jobs
#   the second release           adds the column "author"

# "first_release NAME USER" installs an application, and enters its directory.
first_release() {
	mkdir -p /opt/app
	cp -r "/opt/test/applications/frameworks/$1" /opt/app/v1
	chown -R "$2:" /opt/app/v1
	cd /opt/app/v1
}

# second_release copies the first release, and enters the copy.
second_release() {
	cp -r /opt/app/v1 /opt/app/v2
	cd /opt/app/v2
}

# "site_unit USER COMMAND" creates the unit that lsnode replaces.
site_unit() {
	cat >/etc/systemd/system/site.service <<-END
		[Service]
		User=$1
		WorkingDirectory=/opt/app/v1
		ExecStart=/usr/bin/env $2
		[Install]
		WantedBy=multi-user.target
	END
}
