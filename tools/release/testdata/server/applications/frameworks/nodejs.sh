. ./frameworks/site.sh

prepare() {
	useradd --system app
	systemctl --quiet enable --now cron
}

create() {
	first_release nodejs app
	runuser -u app -- node migrate.js
	site_unit app 'HOST=0.0.0.0 node server.js'
}

upgrade() {
	second_release
	echo 'ALTER TABLE notes ADD COLUMN author' >migrations/2.sql
}
