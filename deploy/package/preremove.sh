#!/bin/sh
# Acts only on removal, not on upgrade: dpkg passes "remove", and rpm passes 0 remaining versions.
set -e
case "$1" in
remove | 0) ;;
*) exit 0 ;;
esac
if [ -e /var/lib/lsnode/identity.json ]; then
	cat <<-'END'
		lsnode: applications can't write to the copies on this host any more. The cluster's other
		hosts go on. If there are none, put the package back, and say for each database, on the
		host that is to keep it: lsnode release /srv/app/app.db
	END
fi
[ ! -d /run/systemd/system ] || systemctl disable --now lsnode.service
