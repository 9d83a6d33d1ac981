/*
** The client side of the protocol between the extension and the node. The node listens on the socket
** PATH-lsnode next to the database file, open to any user who can read that file. Requests and responses
** are single lines, except that lsnode_exec adds a payload after the line. A response line has one of three
** forms: "+" and the result, "-" and an error message, or "!" and the reason why the outcome can never be known.
*/
#ifndef LSNODE_NODE_H
#define LSNODE_NODE_H

#include <stddef.h>

/* Maximum length of a line, including the newline. */
#define LINE_MAX_BYTES 1024

/* SOCKET_SUFFIX is appended to a database's path to form its socket's path. */
#define SOCKET_SUFFIX "-lsnode"

/* The state for one database file of a connection. */
struct node {
	struct node *next;
	int fd;            /* socket connected to the node, or -1 */
	int pid;           /* process that opened fd, to detect a fork */
	int seen;          /* connecting to the socket has succeeded before, so the database is replicated */
	int warned;        /* standard error has been told that the database's node lacks --extension */
	int wal;           /* the database is known to be in WAL mode */
	int mark;          /* the enum mark that reopen_mark last returned for the database */
	int writing;       /* the write that is being reset has a write transaction on the database */
	long long told;    /* start time of the last commit that the WAL hook reported for this database */
	long long doubted; /* start time of the earliest unconfirmed commit, or 0 */
	char path[1];      /* socket path; allocated beyond the end of the struct */
};

/* The outcome of a request. YES is success and NO is failure. NEVER means that the outcome can never be
** known. NOBODY means that there is no socket, so the database is not replicated. UNSERVED means that there is
** no socket because the database's node lacks --extension; the reply says so. */
enum answer { ANSWER_YES, ANSWER_NO, ANSWER_NEVER, ANSWER_NOBODY, ANSWER_UNSERVED };

/*
** node_ask sends a request and waits for the response. timeout is in milliseconds and is appended to the
** request line. The reply buffer must hold LINE_MAX_BYTES and receives the result or the error message. An
** unreachable node is retried until the timeout, unless the error is permanent, such as a denied permission.
** If the socket does not exist and was never connected to, node_ask returns ANSWER_NOBODY immediately. A
** nonzero must argument makes it retry in that case too. ANSWER_UNSERVED is always immediate.
*/
enum answer node_ask(struct node *n, const char *question, int timeout, int must, char *reply);

/*
** node_exec asks the node to run the statement and arguments encoded in message. The request is sent at
** most once, and ANSWER_NEVER means that it may have run. After ANSWER_YES, *value holds *size bytes, which
** the caller must free with sqlite3_free. After ANSWER_NO, ANSWER_NEVER or ANSWER_UNSERVED, reply holds the reason.
*/
enum answer node_exec(struct node *n, const char *message, size_t length, int timeout, char *reply, char **value, size_t *size);

/* node_number parses a signed decimal integer. It replaces strtoll, whose symbol name differs between C
** libraries. */
long long node_number(const char *digits);

/* node_hang_up closes the connection to the node. */
void node_hang_up(struct node *n);
#endif
