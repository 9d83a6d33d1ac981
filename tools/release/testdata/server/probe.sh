# Reports the conditions under which it runs in /srv/app/report, as NAME=VALUE, and then runs site.py.
# It lists its stop signals in /srv/app/signals.
attempt() { if timeout 20 sh -ec "$2" >&2; then echo "$1=works"; else echo "$1=fails"; fi; }
{
	env
	echo "user and groups=$(id)"
	echo "umask=$(umask)"
	echo "OOMScoreAdjust=$(cat /proc/self/oom_score_adj)"
	echo "mount namespace=$(findmnt -rno TARGET,VFS-OPTIONS | grep -v ^/run/credentials | sort | cksum)"
	prlimit --noheadings --raw -o RESOURCE,SOFT,HARD | sed 's/^/Limit/; s/ /=/'
	sed -En 's/^(SigIgn|SigBlk|NoNewPrivs|Seccomp\w*|CapBnd):\s*/\1=/p; s/^CapAmb:\s*/AmbientCapabilities=/p' /proc/self/status
	attempt mail 'echo hello | /usr/sbin/sendmail root'
	attempt ping 'ping -qc 1 127.0.0.1'
	attempt sudo 'sudo -n true'
	attempt namespace 'unshare --user --net true'
	attempt bubblewrap "$BWRAP_PREFIX bwrap --ro-bind / / true"
	attempt home 'date >~/written'
	attempt tmp 'date >/tmp/written'
	attempt upload 'cd "$STATE_DIRECTORY"; rm -f upload; date >upload; sudo -nu www-data cat "$PWD/upload"'
	attempt 'executable memory' 'python3 -Ic "import mmap; mmap.mmap(-1, 1, prot=7)"'
	python3 -Ic 'import socket; socket.create_server(("127.0.0.1", 81))' && touch /srv/app/privileged-port
} >/srv/app/report.new
: >/srv/app/signals
trap 'echo TERM >>/srv/app/signals' TERM
mv /srv/app/report.new /srv/app/report
python3 -I site.py &
wait
sleep 0.5 # a cleanup, during which a second signal would arrive
exit 0
