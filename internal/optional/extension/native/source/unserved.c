#define _GNU_SOURCE
#include "unserved.h"
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* MAX_NESTING is the greatest depth of a tenant's directory below --db-dir. It must match config.MaxNesting. */
enum { MAX_NESTING = 8 };

/* inode_of returns a directory's inode number, or 0. It avoids stat, which glibc exports only since 2.33. */
static unsigned long long inode_of(const char *dir) {
	struct stat info;
#ifdef SYS_newfstatat
	return syscall(SYS_newfstatat, AT_FDCWD, dir, &info, 0) == 0 ? info.st_ino : 0;
#else
	return stat(dir, &info) == 0 ? info.st_ino : 0;
#endif
}

/* recorded reports whether a directory has a record for a file name or pattern. The empty string is the root directory. */
static int recorded(const char *dir, const char *name) {
	char attribute[NAME_MAX + 32], value[24], inode[24];
	if (!dir[0]) dir = "/";
	snprintf(attribute, sizeof attribute, "user.lsnode.unserved.%s", name);
	ssize_t length = getxattr(dir, attribute, value, sizeof value);
	if (length <= 0) return 0;
	return snprintf(inode, sizeof inode, "%llu", inode_of(dir)) == length && memcmp(value, inode, length) == 0;
}

/* is_tenant reports whether --db-dir covers a file with this name. It must match config.DatabaseFile. */
static int is_tenant(const char *name) {
	const char *extension = strrchr(name, '.');
	if (!extension || name[0] == '.') return 0;
	return strcmp(extension, ".db") == 0 || strcmp(extension, ".sqlite") == 0 || strcmp(extension, ".sqlite3") == 0;
}

/* cut removes the last element from a path and returns that element, or NULL if the path has no slash. */
static const char *cut(char *path) {
	char *slash = strrchr(path, '/');
	if (!slash) return NULL;
	*slash = 0;
	return slash + 1;
}

int unserved(const char *path, size_t length) {
	char dir[PATH_MAX];
	if (length >= sizeof dir) return 0;
	memcpy(dir, path, length);
	dir[length] = 0;
	const char *name = cut(dir);
	if (!name) return 0;
	if (recorded(dir, name)) return 1;
	if (!is_tenant(name)) return 0;
	if (recorded(dir, "*")) return 1;
	for (int depth = 0; depth <= MAX_NESTING; depth++) {
		if (recorded(dir, "**")) return 1;
		name = cut(dir);
		if (!name || name[0] == '.') break; /* the node does not search hidden directories */
	}
	return 0;
}
