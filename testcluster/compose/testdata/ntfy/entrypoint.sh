#!/bin/sh
chown -R "$PUID:$PUID" /data
exec gosu "$PUID:$PUID" "$@"
