/* Detects a database that a node replicates without --extension, and therefore without a socket. See unserved.go. */
#ifndef LSNODE_UNSERVED_H
#define LSNODE_UNSERVED_H

#include <stddef.h>

/* unserved reports whether such a node has recorded the database file. The file's absolute path is the first length
** bytes of path. */
int unserved(const char *path, size_t length);
#endif
