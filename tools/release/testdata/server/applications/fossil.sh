prepare() { unit fossil '/usr/bin/fossil server --port 3000 project.fossil'; }

create() {
	cd /srv/fossil
	runuser -u fossil -- fossil init --admin-user alice project.fossil
	runuser -u fossil -- fossil user password alice "$PASSWORD" -R project.fossil
	runuser -u fossil -- fossil user capabilities nobody '' -R project.fossil
}
