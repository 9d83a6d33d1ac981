/* Detects a database that a node replicates without --extension, and therefore without a socket. See unserved.go. */
#ifndef LSNODE_UNSERVED_H
#define LSNODE_UNSERVED_H

#include <stddef.h>

/* unserved returns 1 if such a node has marked the database file, and otherwise 0. If the process lacks the resources to
** find out, it returns a negative errno value. The file's absolute path is the first length bytes of path. */
int unserved(const char *path, size_t length);
#endif
