#!/bin/sh
# Runs after an installation or upgrade. dpkg passes "configure [PREVIOUS VERSION]"; rpm passes the
# number of installed versions.
set -e
if ! getent passwd lsnode >/dev/null; then
	getent group lsnode >/dev/null || groupadd --system lsnode
	useradd --system --gid lsnode --home-dir /var/lib/lsnode --no-create-home --shell /usr/sbin/nologin lsnode
fi
config=/etc/lsnode/lsnode.yml
if [ ! -e $config ] && [ ! -L $config ]; then
	# A node that still has its identity gets back the settings that the RPM's removal saved.
	if [ -e /var/lib/lsnode/identity.json ] && [ -e $config.rpmsave ]; then
		mv $config.rpmsave $config
	else
		install -D -m 644 /usr/share/lsnode/lsnode.yml $config
	fi
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
case "$1:$2" in
# After an upgrade, restart the service if it is running. A primary first hands its role to another
# node if it can, which keeps the pause in writes short.
configure:?* | 2:*)
	if grep -qs '^ReadWritePaths=' /etc/systemd/system/lsnode.service.d/paths.conf; then
		echo "Run \"lsnode setup\" to adapt the service's sandbox to this version."
	fi
	systemctl try-restart lsnode.service
	;;
*) echo "To start lsnode, run \"lsnode setup --db app=PATH --user USER\", or edit /etc/lsnode/lsnode.yml and run \"systemctl enable --now lsnode\"." ;;
esac
