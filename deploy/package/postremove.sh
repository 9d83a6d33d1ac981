#!/bin/sh
# Runs after a removal, purge or upgrade. The databases, the data directory and the lsnode user are
# kept, even on purge.
set -e
# Delete the configuration on "dpkg --purge". rpm has no purge, so treat its removal (argument 0) as
# one, unless the node still has its identity. Such a node keeps its configuration, as after
# "dpkg --remove", so that reinstalling the package resumes replication.
if [ "$1" = purge ] || { [ "$1" = 0 ] && [ ! -e /var/lib/lsnode/identity.json ]; }; then
	# Remove the files that "lsnode setup" manages. Other files in these directories stay.
	dropins=/etc/systemd/system/lsnode.service.d
	rm -f $dropins/user.conf $dropins/paths.conf $dropins/mounts.conf $dropins/00-plain-service.conf
	rm -f /etc/lsnode/environment /etc/lsnode/cluster.token \
		/etc/lsnode/environment.previous /etc/lsnode/lsnode.yml /etc/lsnode/lsnode.yml.previous /etc/lsnode/lsnode.yml.rpmsave \
		/etc/lsnode/lsnode.yml.rpmnew /etc/lsnode/lsnode.yml.dpkg-dist /etc/lsnode/lsnode.yml.dpkg-old /etc/lsnode/lsnode.yml.before-exec
	rmdir $dropins /etc/lsnode 2>/dev/null || true
fi
[ ! -d /run/systemd/system ] || systemctl daemon-reload
