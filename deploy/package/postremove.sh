#!/bin/sh
# Runs after removal. The databases, the data directory and the lsnode user are kept, even on purge.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
