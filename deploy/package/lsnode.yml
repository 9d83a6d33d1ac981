# Configuration of this host's node. The keys are the flags of "lsnode run" and "lsnode join"
# without the leading dashes. Validate the file with "lsnode config check /etc/lsnode/lsnode.yml"
# and reload it with "systemctl reload lsnode". Upgrading the package restarts the node, and never
# changes this file; the current example is in /usr/share/lsnode.
#
# To configure the service without "lsnode setup", set the databases below, and run as root:
#   install -d -o lsnode -g lsnode /srv/app   # the database directory, owned by the service user
#   systemctl enable --now lsnode
data-dir: /var/lib/lsnode

# The databases to replicate. Both lsnode and the application need write access.
db:
  - app=/srv/app/app.db

# To let lsnode run the application, set exec. With exec-supervise, an application that exits is
# restarted while the node keeps replicating. Afterwards run "lsnode setup", which adapts the
# service's sandbox to the application; otherwise Node.js and Java crash.
#exec: exec gunicorn mysite.wsgi
#exec-primary: exec python3 manage.py db_worker
#exec-dir: /srv/app
#exec-restart: promote
exec-supervise: true

# For three hosts, use these settings on each, and run these commands before you start the service.
# The nodes bootstrap the cluster once all three are running.
#   lsnode token new -o /etc/lsnode/cluster.token   # on one host; copy the file to the others
#   chown lsnode /etc/lsnode/cluster.token          # on every host
#   echo COMMAND=join > /etc/lsnode/environment     # on every host
#peers: [HOST1:7400, HOST2:7400, HOST3:7400]
#bootstrap-expect: 3
#token-file: /etc/lsnode/cluster.token

# Continuous backup: every commit is archived within about a second.
#archive: s3://BUCKET/PREFIX?region=eu-central-1
#archive: file:///mnt/backup/lsnode
