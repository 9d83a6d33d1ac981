#!/bin/sh
# Prepares a new host for a Django site with nginx, uploads and a timer. It covers the steps outside lsnode, and
# does not join the cluster. Adapt it to your site, and run it as root; see docs/failover.md.
#
#   sh new-host.sh pack                    on a working host: save the site's files and lsnode's settings beside this script
#   sh new-host.sh install                 on the new host: install the site, and print the host's Syncthing ID
#   sh new-host.sh connect ADDRESS=ID...   on every host: pass the list of all hosts to Syncthing and nginx
#
# If the site has no uploads, delete the lines for Syncthing and the uploads, and pass only addresses to "connect".
set -eu

user=app
packages='nginx gunicorn python3-django syncthing busybox-static'
database=/srv/app/app.db
uploads=/srv/app/uploads
uploads_url=/uploads/
timers=cleanup.timer

# The code, static files, configuration, keys and jobs. Add any certificates, cron files and drop-ins of your own.
# The application's own units stay disabled, but you need them if you ever uninstall lsnode.
files='
/opt/app
/etc/app.env
/etc/nginx
/etc/systemd/system/gunicorn.*
/etc/systemd/system/cleanup.*
'

nginx_hosts=/etc/nginx/conf.d/hosts.conf

fail() {
	printf 'new-host.sh: %s\n' "$*" >&2
	exit 1
}

set_up_syncthing() { sh /usr/share/doc/lsnode/docs/examples/syncthing/setup.sh "$user" "$uploads" "$@"; }

# pack_files omits the database and the uploads, which lsnode and Syncthing copy. Exclude any further database too.
pack_files() {
	umask 077
	tar -cPf files.tar.new --exclude "$database*" --exclude "$uploads" --exclude "$nginx_hosts" $files
	# The empty directories carry their owners and modes, which can keep the data private or let nginx read it.
	tar -rPf files.tar.new --no-recursion "$(dirname "$database")/."
	tar -rPf files.tar.new --no-recursion "$uploads/."
	mv files.tar.new files.tar
	lsnode setup --export -o site.json
}

install_site() {
	apt-get update
	apt-get install -y $packages ./lsnode_*.deb
	getent passwd "$user" >/dev/null || useradd --system --user-group "$user"
	install -d -o "$user" -g "$user" "$(dirname "$database")" "$uploads"
	rm -f /etc/nginx/sites-enabled/default # files.tar has this link if the site uses it
	tar -xPf files.tar
	systemctl daemon-reload
	for timer in $timers; do
		systemctl enable --now "$timer"
	done
	set_up_syncthing
}

connect_hosts() {
	own_address='' proxies='' file_servers=''
	for host; do
		address=${host%=*}
		proxies="$proxies server $address:8080 backup fail_timeout=2s;"
		file_servers="$file_servers server $address:8081;"
		case " $(hostname -I) " in
		*" $address "*) own_address=$address ;;
		esac
	done
	[ -n "$own_address" ] || fail "the list lacks this host; pass the private IPv4 addresses of all hosts"

	set_up_syncthing "$@"
	systemctl enable syncthing-uploads
	systemctl restart syncthing-uploads

	cat >"$nginx_hosts" <<-END
		upstream lsnode { server 127.0.0.1:8080 fail_timeout=2s; $proxies }
		upstream uploads { $file_servers }
		server { listen $own_address:8081; location $uploads_url { alias $uploads/; } }
	END
	nginx -t
	systemctl enable nginx
	systemctl reload-or-restart nginx
}

cd "$(dirname "$0")"
case ${1-} in
pack) pack_files ;;
install) install_site ;;
connect) shift && connect_hosts "$@" ;;
*) fail "usage: sh new-host.sh pack | install | connect ADDRESS=ID..." ;;
esac
