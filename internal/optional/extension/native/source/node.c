#define _GNU_SOURCE
#include "node.h"
#include "sqlite.h"
#include "unserved.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/* RETRY is the delay between connection attempts. GRACE is the extra time allowed for a response beyond the
** timeout given to the node. Both are in milliseconds. */
enum { RETRY = 20, GRACE = 2000 };

/* MAX_EXEC is the size limit of an lsnode_exec request. It must match maxExec in exec.go. TOO_BIG is
** SQLITE_TOOBIG, the result code for a larger request. */
enum { MAX_EXEC = 16 << 20, TOO_BIG = 18 };

static long long now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000LL + t.tv_nsec / 1000000;
}

long long node_number(const char *digits) {
	int minus = *digits == '-';
	long long n = 0; /* accumulate negatively, because LLONG_MIN has no positive counterpart */
	for (digits += minus; *digits >= '0' && *digits <= '9'; digits++) n = n * 10 - (*digits - '0');
	return minus ? n : -n;
}

static int left(long long end) {
	long long ms = end - now();
	return ms > 0 ? (int)ms : 0;
}

void node_hang_up(struct node *n) {
	if (n->fd >= 0) close(n->fd);
	n->fd = -1;
}

/* address fills in the socket address for path, and returns 0 or an errno value. If the path is too long for
** sun_path, address opens its directory and refers to it through /proc/self/fd. The caller must then close the
** descriptor in *dir, which is otherwise -1. */
static int address(const char *path, struct sockaddr_un *a, int *dir) {
	const char *name = strrchr(path, '/');
	size_t length = strlen(path);
	memset(a, 0, sizeof *a);
	a->sun_family = AF_UNIX;
	*dir = -1;
	if (length < sizeof a->sun_path) {
		memcpy(a->sun_path, path, length);
		return 0;
	}
	char parent[4096];
	if (!name || (size_t)(name - path) >= sizeof parent) return ENAMETOOLONG;
	memcpy(parent, path, name - path);
	parent[name - path] = 0;
	*dir = open(parent[0] ? parent : "/", O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (*dir < 0) return errno;
	int n = snprintf(a->sun_path, sizeof a->sun_path, "/proc/self/fd/%d%s", *dir, name);
	if (n > 0 && (size_t)n < sizeof a->sun_path) return 0;
	close(*dir);
	*dir = -1;
	return ENAMETOOLONG;
}

/* dial connects to the node unless this process is already connected. It returns 0 or an errno value. */
static int dial(struct node *n) {
	struct sockaddr_un a;
	int dir, err;
	if (n->fd >= 0 && n->pid == getpid()) return 0;
	node_hang_up(n);
	if ((err = address(n->path, &a, &dir)) != 0) return access(n->path, F_OK) ? errno : err;
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0 || connect(fd, (struct sockaddr *)&a, sizeof a) != 0) {
		err = errno;
		if (fd >= 0) close(fd);
	}
	if (dir >= 0) close(dir);
	if (err) return err;
	n->fd = fd;
	n->pid = getpid();
	n->seen = 1;
	return 0;
}

/* await waits until fd is ready for the given poll events or the deadline passes. It returns 0 or an errno
** value. */
static int await(int fd, short what, long long end) {
	struct pollfd p = {fd, what, 0};
	for (;;) {
		int got = poll(&p, 1, left(end));
		if (got > 0) return 0;
		if (got == 0) return ETIMEDOUT;
		if (errno != EINTR) return errno;
	}
}

/* say sends all length bytes. It returns 0 or an errno value. */
static int say(int fd, const char *bytes, size_t length, long long end) {
	while (length > 0) {
		ssize_t sent = send(fd, bytes, length, MSG_NOSIGNAL);
		int err = sent < 0 ? errno : 0;
		if (err == EINTR || (err == EAGAIN && (err = await(fd, POLLOUT, end)) == 0)) continue;
		if (err) return err;
		bytes += sent;
		length -= sent;
	}
	return 0;
}

/* talk sends a request line and reads the response line. It returns 0 or an errno value. */
static int talk(int fd, const char *line, size_t length, char *reply, long long end) {
	size_t got = 0;
	int err = say(fd, line, length, end);
	if (err) return err;
	for (;;) {
		err = await(fd, POLLIN, end);
		if (err) return err;
		ssize_t part = recv(fd, reply + got, LINE_MAX_BYTES - got, 0);
		if (part < 0 && (errno == EINTR || errno == EAGAIN)) continue;
		if (part < 0) return errno;
		if (part == 0) return ECONNRESET;
		got += part;
		if (reply[got - 1] == '\n') break;
		if (got == LINE_MAX_BYTES) return EPROTO;
	}
	reply[got - 1] = 0;
	return strchr("+-!", reply[0]) ? 0 : EPROTO;
}

/* again decides whether to retry after the error err. If so, it sleeps briefly and returns 1. If the deadline
** has passed or the error is permanent, it writes the reason to reply and returns 0. */
static int again(struct node *n, int err, long long end, char *reply) {
	if (err != EACCES && err != ENAMETOOLONG && left(end) > 0) {
		poll(0, 0, left(end) < RETRY ? left(end) : RETRY);
		return 1;
	}
	snprintf(reply, LINE_MAX_BYTES, "request to lsnode at %s: %s; check that it is running and that this user has read and write access", n->path, strerror(err));
	return 0;
}

/* lacks_flag takes the result of dial, and reports whether the socket is missing because the database's node lacks
** --extension. If so, it writes that reason to reply. If it cannot tell, it replaces *err with the cause, so that the
** database does not pass as unreplicated. */
static int lacks_flag(const struct node *n, int *err, char *reply) {
	size_t length = strlen(n->path) - strlen(SOCKET_SUFFIX);
	int found = *err == ENOENT ? unserved(n->path, length) : 0;
	if (found < 0) *err = -found;
	if (found <= 0) return 0;
	snprintf(reply, LINE_MAX_BYTES, "the node that replicates %.*s runs without --extension; set that flag on every host, "
		"or run \"lsnode release\" on the file if its node is gone", (int)length, n->path);
	return 1;
}

enum answer node_ask(struct node *n, const char *question, int timeout, int must, char *reply) {
	long long end = now() + timeout;
	char line[LINE_MAX_BYTES];
	for (;;) {
		int err = dial(n);
		if (lacks_flag(n, &err, reply)) return ANSWER_UNSERVED;
		if (err == ENOENT && !must && !n->seen) return ANSWER_NOBODY;
		if (!err) {
			int length = snprintf(line, sizeof line, "%s %d\n", question, left(end));
			err = length < 0 || (size_t)length >= sizeof line ? EMSGSIZE : talk(n->fd, line, length, reply, end + GRACE);
			if (!err) {
				enum answer answer = reply[0] == '+' ? ANSWER_YES : reply[0] == '-' ? ANSWER_NO : ANSWER_NEVER;
				memmove(reply, reply + 1, strlen(reply));
				return answer;
			}
			node_hang_up(n); /* disconnect, so that a late response is not matched to the next request */
		}
		if (!again(n, err, err == EMSGSIZE ? 0 : end, reply)) return ANSWER_NO;
	}
}

/* hear reads exactly length bytes. It returns 0 or an errno value. */
static int hear(int fd, char *bytes, size_t length, long long end) {
	while (length > 0) {
		int err = await(fd, POLLIN, end);
		if (err) return err;
		ssize_t part = recv(fd, bytes, length, 0);
		if (part < 0 && (errno == EINTR || errno == EAGAIN)) continue;
		if (part < 0) return errno;
		if (part == 0) return ECONNRESET;
		bytes += part;
		length -= part;
	}
	return 0;
}

/* exchange sends an exec request and reads the response line. On success the line gives the length of the
** value that follows, which exchange reads into *value. */
static int exchange(int fd, const char *message, size_t length, int timeout, long long end, char *reply, char **value, size_t *size) {
	char line[64];
	size_t got = 0;
	int words = snprintf(line, sizeof line, "exec %zu %d\n", length, timeout), err = say(fd, line, words, end);
	if (!err) err = say(fd, message, length, end);
	do { /* read byte by byte, so that the value does not end up in reply */
		if (!err) err = got < LINE_MAX_BYTES ? hear(fd, reply + got, 1, end) : EPROTO;
		if (err) return err;
	} while (reply[got++] != '\n');
	reply[got - 1] = 0;
	if (!strchr("+-!", reply[0])) return EPROTO;
	if (reply[0] != '+') return 0;
	long long bytes = node_number(reply + 1);
	*value = bytes >= 0 && bytes < INT_MAX ? sqlite3_malloc((int)bytes + 1) : NULL;
	if (!*value) return ENOMEM;
	*size = bytes;
	(*value)[bytes] = 0;
	return hear(fd, *value, *size, end);
}

enum answer node_exec(struct node *n, const char *message, size_t length, int timeout, char *reply, char **value, size_t *size) {
	long long end = now() + timeout;
	struct pollfd old = {n->fd, POLLIN, 0};
	int err;
	*value = NULL;
	if (n->fd >= 0 && poll(&old, 1, 0) != 0) node_hang_up(n); /* an idle socket is readable if the node has closed it, so reconnect */
	while ((err = dial(n)) != 0) {
		if (lacks_flag(n, &err, reply)) return ANSWER_UNSERVED;
		if (err == ENOENT && !n->seen) return ANSWER_NOBODY;
		if (!again(n, err, end, reply)) return ANSWER_NO;
	}
	if (length > MAX_EXEC) { /* fail here: the node would just disconnect, and the caller could not tell whether the statement ran */
		snprintf(reply, LINE_MAX_BYTES, "%d lsnode_exec: the statement and its arguments exceed 16 MiB; send less in one call", TOO_BIG);
		return ANSWER_NO;
	}
	err = exchange(n->fd, message, length, left(end), end + GRACE, reply, value, size);
	if (!err && reply[0] == '+') return ANSWER_YES;
	sqlite3_free(*value);
	if (err) {
		node_hang_up(n);
		snprintf(reply, LINE_MAX_BYTES, "lsnode did not respond after the statement was sent: %s; check the outcome before you retry", strerror(err));
		return ANSWER_NEVER;
	}
	err = reply[0] == '-';
	memmove(reply, reply + 1, strlen(reply));
	return err ? ANSWER_NO : ANSWER_NEVER;
}
