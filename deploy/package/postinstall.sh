#!/bin/sh
# After an installation or an upgrade: dpkg gives "configure [VERSION BEFORE]", rpm the
# number of versions that are there.
set -e
if ! getent passwd lsnode >/dev/null; then
	getent group lsnode >/dev/null || groupadd --system lsnode
	useradd --system --gid lsnode --home-dir /var/lib/lsnode --no-create-home --shell /usr/sbin/nologin lsnode
fi
# rpm puts the configuration aside at a removal. A node that is still a member needs it again, as dpkg keeps it.
if [ "$1" = 1 ] && [ -e /var/lib/lsnode/identity.json ] && [ -e /etc/lsnode/lsnode.yml.rpmsave ]; then
	mv /etc/lsnode/lsnode.yml.rpmsave /etc/lsnode/lsnode.yml
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
case "$1:$2" in
# A primary hands over before it stops, so that writers wait for milliseconds only.
configure:?* | 2:*) systemctl try-restart lsnode.service ;;
*) echo "lsnode: edit /etc/lsnode/lsnode.yml, then: systemctl enable --now lsnode" ;;
esac
