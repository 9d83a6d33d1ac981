#!/bin/sh
# Runs after removal. The databases, the data directory and the lsnode user are kept, even on purge.
set -e
# rpm has no purge, and passes 0 remaining versions. A cluster member keeps its setup in that case,
# as after "dpkg --remove", so that reinstalling the package resumes replication.
if [ "$1" = purge ] || { [ "$1" = 0 ] && [ ! -e /var/lib/lsnode/identity.json ]; }; then
	# Remove the files that "lsnode setup" creates, but none of the administrator's own.
	dropins=/etc/systemd/system/lsnode.service.d
	rm -f $dropins/user.conf $dropins/paths.conf /etc/lsnode/environment /etc/lsnode/cluster.token \
		/etc/lsnode/lsnode.yml.previous /etc/lsnode/lsnode.yml.rpmsave
	rmdir $dropins /etc/lsnode 2>/dev/null || true
fi
[ ! -d /run/systemd/system ] || systemctl daemon-reload
